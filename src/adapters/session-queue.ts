/**
 * Orders the calls on each session, because express-session redirects while it is still saving. The client cannot order
 * requests that a save has yet to make, or that a wrapper delays. Saves that pile up meanwhile run as one batch.
 */
import { RaftkvError } from '../base/errors.ts';
import type { Item } from '../client/main.ts';
import { notDoneError } from '../client/nodes/outcomes.ts';
import type { Keyspace, Write } from './keyspace.ts';
import type { LatestReads } from './session-reads.ts';

export type Stored = Pick<Item, 'value'>;
/** A function makes the save conditional. It may run repeatedly, and returns null to write nothing. */
type Change = Write | ((stored: Stored | null) => Promise<Write | null>);

interface Save {
  readonly change: Change;
  readonly known: Item | null;
  settle(isWritten: boolean | Promise<never>): void;
}

type Step = { readonly save: Save; readonly write?: Write | null; readonly error?: unknown };

const isConditional = ({ change }: Save) => typeof change === 'function';
const isSkipped = ({ write }: Step) => write === null;
const bytesOf = ({ write }: Step) => (write ? Buffer.byteLength(write.value ?? '') : -1);
const lastWriter = (steps: Step[]) => steps.findLast(({ write }) => write);

export function createSessionQueue(items: Keyspace, reads: LatestReads, keepsOrder: boolean) {
  const queues = new Map<string, { waiting: Set<Save>; done: Promise<unknown> }>();
  const send = (id: string, { value, options }: Write) =>
    value === null ? items.delete(id) : items.set(id, value, options);

  /** Makes at most one write, and returns the saves whose outcome that decides. */
  async function commit(id: string, batch: Save[], acceptedBytes: number): Promise<Step[]> {
    let steps: Step[] = [];
    const plan = async (stored: Stored | null) => {
      steps = await planSteps(batch, stored, acceptedBytes);
      return lastWriter(steps)?.write ?? null;
    };
    try {
      if (batch.some(isConditional)) {
        const known = batch[0]?.known ?? reads.get(id)?.item;
        const guess = known && (await plan(known));
        if (known && steps.every(isSkipped)) return steps;
        if (known && guess?.value && (await items.replace(id, known, guess.value, guess.options))) return steps;
        if (await items.update(id, plan)) return steps;
      }
      const write = await plan(null);
      if (write) await send(id, write);
      return steps;
    } catch (error) {
      const refused = !isOutage(error) && lastWriter(steps);
      const failed = refused
        ? steps.filter((step) => bytesOf(step) >= bytesOf(refused)).map(({ save }) => save)
        : batch;
      return failed.map((save) => ({ save, error }));
    }
  }

  async function drain(id: string, waiting: Set<Save>): Promise<void> {
    while (waiting.size > 0) {
      let acceptedBytes = 0;
      for (let batch = [...waiting]; batch.length > 0; batch = batch.filter((save) => waiting.has(save))) {
        const steps = await commit(id, batch, acceptedBytes);
        if (!steps.every(isSkipped)) reads.delete(id);
        if (isOutage(steps[0]?.error)) {
          const error = notDoneError('an earlier save of the same session could not be completed');
          for (const save of waiting) if (isConditional(save)) steps.push({ save, error });
        }
        for (const step of steps) {
          acceptedBytes = Math.max(acceptedBytes, bytesOf(step));
          if (waiting.delete(step.save))
            step.save.settle('error' in step ? Promise.reject(step.error) : !isSkipped(step));
        }
      }
    }
    queues.delete(id);
  }

  return {
    afterSaves: <Result>(id: string, call: () => Promise<Result>) => queues.get(id)?.done.then(call) ?? call(),
    /** Returns whether the change wrote anything. `known` saves a read unless the item has changed since. */
    save(id: string, change: Change, known: Item | null = null): Promise<boolean> {
      const queue = queues.get(id);
      if (!queue && keepsOrder && typeof change !== 'function') {
        reads.delete(id);
        return send(id, change).then(() => true);
      }
      const waiting = queue?.waiting ?? new Set();
      const result = new Promise<boolean>((settle) => waiting.add({ change, known, settle }));
      // A refused save can end before earlier ones.
      const earlier = queue?.done;
      queues.set(id, { waiting, done: result.catch(() => earlier) });
      if (!queue) void drain(id, waiting);
      return result;
    },
  };
}

/**
 * Applies saves in memory, so that only the last value needs writing. Stops at the largest value unless the cluster has
 * accepted one of that size, or a save that exceeds a limit or quota would appear to succeed.
 */
async function planSteps(batch: Save[], initial: Stored | null, acceptedBytes: number): Promise<Step[]> {
  const steps: Step[] = [];
  let stored = initial;
  for (const save of batch) {
    try {
      const write = typeof save.change === 'function' ? await save.change(stored) : save.change;
      if (write) stored = write.value === null ? null : { value: Buffer.from(write.value) };
      steps.push({ save, write });
    } catch (error) {
      steps.push({ save, error });
    }
  }
  const largest = steps.reduce((a, b) => (bytesOf(a) > bytesOf(b) ? a : b));
  return bytesOf(largest) > acceptedBytes ? steps.slice(0, steps.indexOf(largest) + 1) : steps;
}

function isOutage(error: unknown): boolean {
  return error instanceof RaftkvError && (error.code === 'NOT_DONE' || error.code === 'OUTCOME_UNKNOWN');
}

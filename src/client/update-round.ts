/**
 * Runs queued updates, and the requests between them, in two round trips: one reads the items, and one writes.
 *
 * If no batch of updates follows another call on its key, each is a plain conditional write. Otherwise everything is
 * sent as a pipeline. Each function then runs on the value that the earlier calls are predicted to leave, and its write
 * is *guarded* by that value. If a guard fails, the cluster applies nothing after it, and the rest stays in the queue.
 * A prediction thus never affects what is stored or read.
 *
 * Retries are pipelined too. Otherwise a client would have to win twice in a row to clear its backlog on a hot key.
 */
import type { Clock } from '../base/clock.ts';
import { digestValue } from '../base/value-digest.ts';
import { PIPELINING_LEVEL } from '../base/versions.ts';
import type { Item } from './api.ts';
import { type Command, Commands } from './commands.ts';
import { storeCommand } from './items.ts';
import { WITHDRAWN } from './nodes/call.ts';
import type { GracefulSender } from './nodes/failover.ts';
import { predict, predictedItem } from './prediction.ts';
import type { QueuedCall } from './queued-call.ts';
import { UpdateBatch } from './update-batch.ts';

export type WriteOutcome = 'committed' | 'conflict';

type Items = Map<string, Item | null>;

export class UpdateRounds {
  readonly #sender: GracefulSender;
  /** Bypass the queue, and add no key prefix. */
  readonly #commands: Commands;
  readonly #clock: Clock;

  constructor(sender: GracefulSender, closed: AbortSignal, clock: Clock) {
    this.#sender = sender;
    this.#commands = new Commands(sender.send.bind(sender), '', closed, clock);
    this.#clock = clock;
  }

  /** Returns the outcome of each key's last write, and never rejects. Calls that stay unsettled have had no effect. */
  async run(round: readonly QueuedCall[]): Promise<Map<string, WriteOutcome>> {
    const updates = round.filter(({ work }) => work.kind === 'update');
    for (const call of updates) call.startRunning();
    const items = await this.#read(updates);
    const { level, hasSession } = this.#sender;
    const mayUseGuards = round.every(({ work }) => work.kind !== 'update' || work.mayUseGuard);
    const { steps, needsPipeline } = plan(round, items, level >= PIPELINING_LEVEL && hasSession && mayUseGuards);
    const outcomes = new Map<string, WriteOutcome>();
    const commit = async (batch: UpdateBatch) => {
      try {
        const isCommitted = await (needsPipeline ? this.#writeGuarded(batch) : this.#writeIfUnchanged(batch));
        outcomes.set(batch.key, isCommitted ? 'committed' : 'conflict');
        if (isCommitted) batch.onCommitted();
        else batch.onConflict();
      } catch (error) {
        if (error !== WITHDRAWN) batch.onFailed(error, needsPipeline, round);
      }
    };
    // Without a pipeline, the requests stay in the queue until the round has ended.
    await Promise.all(steps.map((step) => (step instanceof UpdateBatch ? commit(step) : needsPipeline && send(step))));
    for (const call of updates) call.resumeWaiting();
    return outcomes;
  }

  /** A round is chosen before its reads are sent. Otherwise a call could see a value from before it was made. */
  async #read(updates: readonly QueuedCall[]): Promise<Items> {
    const items: Items = new Map();
    const read = async (key: string) => {
      try {
        items.set(key, await this.#commands.getItem(key));
      } catch (error) {
        for (const call of updates) if (call.keys.includes(key)) call.fail(error);
      }
    };
    await Promise.all([...new Set(updates.flatMap(({ keys }) => keys))].map(read));
    return items;
  }

  async #writeIfUnchanged({ key, item, write, sendOptions }: UpdateBatch): Promise<boolean> {
    const commands = this.#commands.withOptions(sendOptions);
    if (write) return commands.store(key, write, item?.unique ?? null);
    return write === undefined || item === null || commands.delete(key, item.unique);
  }

  #writeGuarded({ key, item, write, sendOptions }: UpdateBatch): Promise<boolean> {
    const guard = item === null ? `guard ${key}` : `guard ${key} ${item.flags} ${digestValue(item.value)}`;
    const commands: Command[] = [{ key, parts: [guard] }];
    if (write !== undefined)
      commands.push({ key, parts: write ? storeCommand(key, write, undefined, this.#clock) : [`delete ${key}`] });
    return this.#commands.withOptions({ ...sendOptions, speculation: 'guarded' }).commit(commands);
  }
}

async function send(call: QueuedCall): Promise<void> {
  const { work } = call;
  if (work.kind !== 'request' || call.isSettled) return;
  call.startRunning();
  try {
    const reply = await work.send('dependent');
    call.settle(() => work.resolve(reply));
  } catch (error) {
    if (error === WITHDRAWN) call.resumeWaiting();
    else call.fail(error);
  }
}

/** Runs the functions, and groups them into batches. Without `mayPipeline`, only a key's first step can be a batch. */
function plan(round: readonly QueuedCall[], items: Items, mayPipeline: boolean) {
  const steps: (UpdateBatch | QueuedCall)[] = [];
  /** The batch that a key's next call may join; null after any other step. */
  const openBatches = new Map<string, UpdateBatch | null>();
  let needsPipeline = false;
  for (const call of round) {
    const { work, keys } = call;
    const [key = ''] = keys;
    let batch = openBatches.get(key);
    if (call.isSettled || work.kind === 'placeholder') continue;
    if (work.kind === 'request') {
      if (batch?.addRead(call, work)) continue;
      for (const each of keys) openBatches.set(each, null);
      if (mayPipeline && work.effect === 'once') predict(work.bytes, items);
      steps.push(call);
      continue;
    }
    if (!batch || !work.mayShareWrite || !batch.addUpdate(call, work)) {
      const followsStep = openBatches.has(key);
      openBatches.set(key, null);
      if (followsStep && !mayPipeline) continue;
      needsPipeline ||= followsStep;
      batch = new UpdateBatch(key, items.get(key) ?? null);
      batch.addUpdate(call, work);
      steps.push(batch);
      if (work.mayShareWrite) openBatches.set(key, batch);
    }
    if (batch.write !== undefined) items.set(key, batch.write && predictedItem(batch.write.value, batch.write.flags));
  }
  return { steps, needsPipeline };
}

/**
 * Runs queued updates, and the requests between them, in two round trips: one reads the items, and one writes.
 *
 * If no batch of updates follows another call on its key, each is a plain conditional write. Otherwise everything is
 * sent as a pipeline. Each function then runs on the value that the earlier calls are predicted to leave, and its write
 * is *guarded* by that value. If a guard fails, the cluster applies nothing after it, and the rest stays in the queue.
 * A prediction thus never affects what is stored or read.
 *
 * Retries are pipelined too, within `round-limits.ts`. Otherwise a client would have to win twice in a row to clear its
 * backlog on a hot key.
 */
import { withEverySignal } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { digestValue } from '../base/value-digest.ts';
import { type Command, Commands } from './commands.ts';
import { storeCommand } from './items.ts';
import { WITHDRAWN } from './nodes/call.ts';
import type { GracefulSender } from './nodes/failover.ts';
import type { QueuedCall } from './queued-call.ts';
import type { PipelineSlots, RoundKind, RoundSize } from './round-limits.ts';
import { UpdateBatch } from './update-batch.ts';
import { type Items, type Plan, planRound } from './update-plan.ts';

/** `unfinished` is a commit after which calls remain that the round's budget has left out. */
export type WriteOutcome = 'committed' | 'unfinished' | 'conflict';

/** The unsettled calls on a key that were made before the round began, whether or not they are part of it. */
type BacklogOf = (key: string) => Iterable<QueuedCall>;

interface WriteReport {
  /** The outcome of each key's last write. */
  readonly outcomes: Map<string, WriteOutcome>;
  hasLost: boolean;
  wasWithdrawn: boolean;
  firstResponseAtMs: number;
}

export class UpdateRounds {
  readonly #sender: GracefulSender;
  /** Bypass the queue, and add no key prefix. */
  readonly #commands: Commands;
  readonly #clock: Clock;
  readonly #slots: PipelineSlots;
  /** The round sizes of the keys that have lost a round, and still have a lane. */
  readonly #contended = new Set<RoundSize>();

  constructor(sender: GracefulSender, closed: AbortSignal, clock: Clock, slots: PipelineSlots) {
    this.#slots = slots;
    this.#sender = sender;
    this.#commands = new Commands(sender.send.bind(sender), '', closed, clock);
    this.#clock = clock;
  }

  /**
   * Returns the outcome of each key's last write, and never rejects. Calls that stay unsettled have had no effect.
   * @param sizes one for each key. The first limits this round, and all learn from it.
   */
  async run(
    round: readonly QueuedCall[],
    sizes: readonly RoundSize[],
    backlogOf: BacklogOf,
  ): Promise<Map<string, WriteOutcome>> {
    const clock = this.#clock;
    const updates = round.filter(({ work }) => work.kind === 'update');
    for (const call of updates) call.startRunning();
    const startMs = clock.monotonicMs();
    const items = await this.#read(updates);
    const readAtMs = clock.monotonicMs();
    const isExhaustedBy = (count: number, bytes: number, kind: RoundKind) => {
      // Includes the next function, which is likely to take as long as the earlier ones.
      const functionsMs = (clock.monotonicMs() - readAtMs) * (1 + 1 / count);
      return sizes[0]?.isExhaustedBy(functionsMs, bytes, kind, this.#contended.size) === true;
    };
    const mayPipeline = this.#mayPipeline(updates);
    if (mayPipeline) this.#rejectLateWrites(round);
    const plan = planRound(round, items, mayPipeline, isExhaustedBy);
    const { isPipeline, wasCut, bytes } = plan;
    const plannedAtMs = clock.monotonicMs();
    if (isPipeline) this.#slots.take();
    const { outcomes, hasLost, wasWithdrawn, firstResponseAtMs } = await this.#write(plan, backlogOf);
    // Being left out must not cost an update the extra time that a conflict gives it.
    for (const call of wasCut ? updates : [])
      if (outcomes.get(call.keys[0] ?? '') === 'conflict') call.recordConflict();
    for (const call of updates) call.resumeWaiting();
    const isHalted = isPipeline && (hasLost || wasWithdrawn);
    if (isPipeline) this.#slots.release(!isHalted);
    // The next write would wait behind the withdrawn requests, while the value that it is based on gets older.
    if (isHalted) await this.#sender.whenHaltDrained;
    const baseMs = readAtMs - startMs + Math.max(0, firstResponseAtMs - plannedAtMs);
    const msPerByte = isPipeline ? (clock.monotonicMs() - firstResponseAtMs) / bytes : 0;
    const settledUpdates = updates.filter(({ isSettled }) => isSettled).length;
    for (const size of sizes) size.record({ hasLost, wasCut, isPipeline, settledUpdates, baseMs, msPerByte });
    if (hasLost && sizes[0]) this.#contended.add(sizes[0]);
    return outcomes;
  }

  /** Call when a key's lane is removed. */
  forget(size: RoundSize): void {
    this.#contended.delete(size);
  }

  #mayPipeline(updates: readonly QueuedCall[]): boolean {
    const mayUseGuards = updates.every(({ work }) => work.kind !== 'update' || work.guardsLeft > 0);
    return this.#sender.hasSession && mayUseGuards && this.#slots.hasFree;
  }

  /**
   * A write that is predicted and then rejected makes the next guard fail. Each round would complete only one update,
   * so the calls behind it would be late too, and the overload would never end.
   */
  #rejectLateWrites(round: readonly QueuedCall[]): void {
    const lastUpdate = round.findLastIndex(({ work }) => work.kind === 'update');
    for (const call of round.slice(0, lastUpdate)) {
      if (call.isSettled || call.work.kind !== 'request' || call.work.effect !== 'once') continue;
      const error = this.#sender.findWriteRejection(call.msLeft);
      if (error !== null) call.fail(error);
    }
  }

  async #write({ steps, isPipeline, wasCut }: Plan, backlogOf: BacklogOf): Promise<WriteReport> {
    const report: WriteReport = { outcomes: new Map(), hasLost: false, wasWithdrawn: false, firstResponseAtMs: 0 };
    const success = wasCut ? 'unfinished' : 'committed';
    const commit = async (batch: UpdateBatch) => {
      try {
        const isCommitted = await (isPipeline ? this.#writeGuarded(batch) : this.#writeIfUnchanged(batch));
        report.outcomes.set(batch.key, isCommitted ? success : 'conflict');
        report.hasLost ||= !isCommitted;
        if (isCommitted) batch.onCommitted();
        else batch.onConflict();
      } catch (error) {
        report.wasWithdrawn ||= error === WITHDRAWN;
        report.hasLost ||= error !== WITHDRAWN && isPipeline;
        if (error !== WITHDRAWN) batch.onFailed(error, isPipeline, backlogOf(batch.key));
      }
      report.firstResponseAtMs ||= this.#clock.monotonicMs();
    };
    // Without a pipeline, the requests stay in the queue until the round has ended.
    await Promise.all(steps.map((step) => (step instanceof UpdateBatch ? commit(step) : isPipeline && send(step))));
    return report;
  }

  /** A round is chosen before its reads are sent. Otherwise a call could see a value from before it was made. */
  async #read(updates: readonly QueuedCall[]): Promise<Items> {
    const items: Items = new Map();
    const read = async (key: string) => {
      const calls = updates.filter(({ keys }) => keys[0] === key);
      const signals = calls.map(({ scope }) => scope?.signal);
      const getItem = (signal?: AbortSignal) => this.#commands.withOptions(signal && { signal }).getItem(key);
      try {
        items.set(key, await (signals.includes(undefined) ? getItem() : withEverySignal(signals, getItem)));
      } catch (error) {
        for (const call of calls) call.fail(error);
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
    return this.#commands.withOptions({ ...sendOptions, speculation: 'guarded' }).commitAsWrite(commands);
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

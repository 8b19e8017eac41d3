/**
 * Orders the transactions of one client that have conflicted, so that they do not invalidate each other's reads again.
 *
 * A turn *claims* its keys, and starts after the earlier claims to any of them, unless both only read that key. But if
 * it writes a key that is already claimed, it first waits in that key's queue, and claims nothing until it is at the
 * front. A rush on one key therefore has one claim at a time, and delays its other keys by one transaction at most.
 *
 * Turns only save work: every commit still validates its reads. So a turn can safely expire when it lasts too long,
 * perhaps because its function waits for a transaction that is queued after it.
 *
 * A turn that ends without writing its queue's key was wasted, and the next ones may be too: a product has sold out, or
 * a service that the functions call hangs. It therefore *wakes* some waiting transactions, and twice as many if the
 * next turn is also wasted. They run early and concurrently, and keep their place if they still write the key. Waking
 * a whole long queue would delay the next turn until it expires, which would wake the queue again.
 */
import { createDeferred } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { ConflictBackoff, type RetrySettings } from './backoff.ts';

/** The keys that a transaction read, each with whether it also wrote the key. */
export type ReadSet = ReadonlyMap<string, boolean>;

/** A turn has `expired` if it overran its limit, or if its call timed out or was aborted. */
type Ending = 'used' | 'unused' | 'expired';

/** A longer wasted turn wakes more transactions. Above the CPU time of a run, so waking costs less than was wasted. */
const WASTED_MS_PER_WAKE = 4;

interface TurnSettings {
  readonly keys: ReadSet;
  readonly limitMs: number;
  /**
   * Starts without waiting for the current writers of keys that it only reads, at the risk of one more run. Waiting
   * can deadlock until a turn expires: a writer's function may call a transaction that is queued next.
   */
  readonly isEager: boolean;
}

interface TurnResult {
  readonly ending: Ending;
  readonly startMs: number;
  readonly endMs: number;
}

export class Turn {
  readonly settings: TurnSettings;
  /** Passed on among the turns that write the same key. */
  readonly backoff: ConflictBackoff;
  hasStarted = false;
  isOver = false;
  readonly #queue: TurnQueue | undefined;
  readonly #clock: Clock;
  #hasSuccessor = false;
  #deadlineMs = 0;
  /** During an early run, the start of the wasted turn that woke it. */
  #limitStartMs: number | undefined;
  #woken: AbortController | undefined;
  #cancelTimer = () => {};
  readonly #ending = createDeferred<Ending>();
  /** Never resolves before the start, so that a turn that is abandoned early keeps the later claims in order. */
  readonly #finished = createDeferred();

  constructor(settings: TurnSettings, queue: TurnQueue | undefined, backoff: ConflictBackoff, clock: Clock) {
    this.settings = settings;
    this.backoff = backoff;
    this.#queue = queue;
    this.#clock = clock;
  }

  static whenFinished(turns: readonly Turn[]): Promise<unknown> {
    for (const turn of turns) turn.#hasSuccessor = true;
    return Promise.all(turns.map((turn) => turn.#finished.promise));
  }

  /** Starts the turn, and resolves when it has ended. */
  async run(): Promise<TurnResult> {
    const startMs = this.#clock.monotonicMs();
    this.hasStarted = true;
    // An early run shares the time of the wasted turn, or each hung function would block the queue for a whole limit.
    const spentMs = startMs - (this.#limitStartMs ?? startMs);
    this.endAfter(this.settings.limitMs - spentMs, 'expired');
    this.#woken?.abort('started');
    const ending = await this.#ending.promise;
    this.#finished.resolve();
    return { ending, startMs, endMs: this.#clock.monotonicMs() };
  }

  /** Calls `pause` with a signal that is aborted when the turn starts, or when its queue wakes it. */
  async wait(pause: (woken: AbortSignal) => Promise<void>): Promise<void> {
    if (this.hasStarted) return;
    this.#woken = new AbortController();
    this.#limitStartMs = undefined;
    this.#queue?.sleepers.add(this);
    await pause(this.#woken.signal);
    this.#queue?.sleepers.delete(this);
  }

  wake(wasted: TurnResult): void {
    this.#limitStartMs = wasted.startMs;
    this.#woken?.abort('woken');
  }

  get isQueueLate(): boolean {
    return this.#queue?.isLate === true;
  }

  get isRunning(): boolean {
    return this.hasStarted && !this.isOver;
  }

  /** Whether a transaction that ran before this turn started still writes the key that it is waiting for. */
  isStillQueuedFor(keys: ReadSet): boolean {
    return !this.hasStarted && this.#queue !== undefined && keys.get(this.#queue.key) === true;
  }

  /** Whether others wait for this turn, and would still do so after `ms`. */
  blocksOthersFor(ms: number): boolean {
    const isAwaited = this.#hasSuccessor || this.#queue?.isEmpty === false;
    return isAwaited && !this.isOver && this.#clock.monotonicMs() + ms < this.#deadlineMs;
  }

  /** @param committed the keys of the transaction's last run */
  finish(committed: ReadSet, cooldownMs: number): void {
    const isUsed = this.#queue === undefined || committed.get(this.#queue.key);
    this.endAfter(this.hasStarted ? cooldownMs : 0, isUsed ? 'used' : 'unused');
  }

  /** Replaces the turn's time limit. */
  endAfter(ms: number, ending: Ending): void {
    if (ms <= 0) this.end(ending);
    if (this.isOver) return;
    this.#cancelTimer();
    this.#deadlineMs = this.#clock.monotonicMs() + ms;
    this.#cancelTimer = this.#clock.after(ms, () => this.end(ending), { unref: true });
  }

  /** May be called at any time, and repeatedly. */
  end(ending: Ending): void {
    this.isOver = true;
    this.#cancelTimer();
    this.#ending.resolve(ending);
  }
}

/** The turns that wait to write one key. */
class TurnQueue {
  readonly key: string;
  readonly backoff: ConflictBackoff;
  /** The turns whose transactions are not running early. */
  readonly sleepers = new Set<Turn>();
  /** Whether the previous turn has expired. */
  isLate = false;
  /** The sleepers to wake before any is woken again. The newest go first, since their turns are the furthest away. */
  #sweep: Turn[] = [];
  /** By position, because removing the first element of a long array takes linear time. */
  readonly #turns = new Map<number, Turn>();
  #front = 0;
  #wakeCount = 0;

  constructor(key: string, backoff: ConflictBackoff) {
    this.key = key;
    this.backoff = backoff;
  }

  get isEmpty(): boolean {
    return this.#turns.size === 0;
  }

  push(turn: Turn): void {
    this.#turns.set(this.#front + this.#turns.size, turn);
  }

  /** Runs one turn at a time, and calls `onEmpty` as soon as none is left. */
  async serve(run: (turn: Turn) => Promise<TurnResult>, onEmpty: () => void): Promise<void> {
    for (let turn = this.#takeNext(); turn !== undefined; ) {
      const result = await run(turn);
      this.isLate = result.ending === 'expired';
      turn = this.#takeNext();
      this.#wakeAfter(result);
    }
    onEmpty();
  }

  /** The newest turn takes the place of an expired one. Under overload, the oldest would run out of time as well. */
  #takeNext(): Turn | undefined {
    while (!this.isEmpty) {
      const position = this.isLate ? this.#front + this.#turns.size - 1 : this.#front++;
      const turn = this.#turns.get(position);
      this.#turns.delete(position);
      if (turn === undefined || turn.isOver) continue;
      this.sleepers.delete(turn);
      return turn;
    }
    return undefined;
  }

  #wakeAfter(result: TurnResult): void {
    const { ending, startMs, endMs } = result;
    // Doubling drains a long queue quickly once its transactions all give up, such as after a sell-out.
    const wanted = ending === 'used' ? 0 : Math.max(1, (endMs - startMs) / WASTED_MS_PER_WAKE, 2 * this.#wakeCount);
    this.#wakeCount = Math.min(Math.floor(wanted), this.sleepers.size);
    for (let left = this.#wakeCount; left > 0; ) {
      if (this.#sweep.length === 0) this.#sweep = [...this.sleepers];
      const woken = this.#sweep.splice(-left).filter((sleeper) => this.sleepers.delete(sleeper));
      for (const sleeper of woken) sleeper.wake(result);
      left -= woken.length;
    }
  }
}

/** The last unfinished claim that writes a key, and the later ones that only read it. */
interface Claims {
  writer?: Turn | undefined;
  readonly readers: Set<Turn>;
}

export class KeyTurns {
  readonly #settings: RetrySettings;
  readonly #claims = new Map<string, Claims>();
  readonly #queues = new Map<string, TurnQueue>();

  constructor(settings: RetrySettings) {
    this.#settings = settings;
  }

  /** Whether a commit would invalidate the reads of a transaction that has a turn or is next in line for one. */
  wouldOvertake(keys: ReadSet): boolean {
    return this.contestedKeyOf(keys) !== undefined;
  }

  take(settings: TurnSettings): Turn {
    const key = this.contestedKeyOf(settings.keys);
    const queue = key === undefined ? undefined : (this.#queues.get(key) ?? this.#openQueue(key));
    const turn = new Turn(settings, queue, queue?.backoff ?? new ConflictBackoff(this.#settings), this.#settings.clock);
    if (queue === undefined) void this.#run(turn);
    else queue.push(turn);
    return turn;
  }

  contestedKeyOf(keys: ReadSet): string | undefined {
    for (const [key, isWritten] of keys) if (isWritten && (this.#claims.has(key) || this.#queues.has(key))) return key;
    return undefined;
  }

  #openQueue(key: string): TurnQueue {
    const queue = new TurnQueue(key, this.#claims.get(key)?.writer?.backoff ?? new ConflictBackoff(this.#settings));
    this.#queues.set(key, queue);
    const close = () => this.#queues.delete(key);
    const claims = this.#conflictingClaims([[key, true]]);
    void Turn.whenFinished(claims).then(() => queue.serve((turn) => this.#run(turn), close));
    return queue;
  }

  async #run(turn: Turn): Promise<TurnResult> {
    await Turn.whenFinished(this.#claim(turn));
    const result = await turn.run();
    this.#forget(turn);
    return result;
  }

  #conflictingClaims(keys: Iterable<readonly [string, boolean]>): Turn[] {
    return [...keys].flatMap(([key, isWritten]) => {
      const { writer, readers = [] } = this.#claims.get(key) ?? {};
      return [...(writer ? [writer] : []), ...(isWritten ? readers : [])];
    });
  }

  /** Claims all keys in one step, so turns cannot wait for each other in a cycle. */
  #claim(turn: Turn): Turn[] {
    const { keys, isEager } = turn.settings;
    const earlier = this.#conflictingClaims([...keys].filter(([, isWritten]) => isWritten || !isEager));
    for (const [key, isWritten] of keys) {
      const claims = this.#claims.get(key) ?? { readers: new Set() };
      if (!isWritten) claims.readers.add(turn);
      this.#claims.set(key, isWritten ? { writer: turn, readers: new Set() } : claims);
    }
    return earlier;
  }

  #forget(turn: Turn): void {
    for (const key of turn.settings.keys.keys()) {
      const claims = this.#claims.get(key);
      if (claims === undefined) continue;
      if (claims.writer === turn) claims.writer = undefined;
      claims.readers.delete(turn);
      if (claims.writer === undefined && claims.readers.size === 0) this.#claims.delete(key);
    }
  }
}

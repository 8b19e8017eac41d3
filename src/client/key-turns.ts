/**
 * Orders the transactions of one client that have conflicted, so that they do not invalidate each other's reads again.
 *
 * A turn *claims* its keys, and starts after the earlier claims to any of them, unless both only read that key. But if
 * it writes a key that is already claimed, it first waits in that key's queue, and claims nothing until it is at the
 * front. A rush on one key therefore has one claim at a time, and delays its other keys by one transaction at most.
 *
 * A transaction queues for what its last run wrote. If it then does not write that key, for example because a product
 * has sold out, the queue is *outdated*: the others may not write it either. They all run again early, and only those
 * that still write the key keep their place.
 *
 * Turns only save work: every commit still validates its reads. So when a turn lasts too long, perhaps because its
 * function waits for a transaction that is queued after it, all turns that depend on it can safely start at once.
 */
import { createDeferred } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { ConflictBackoff, type RetrySettings } from './backoff.ts';

/** The keys that a transaction read, each with whether it also wrote the key. */
export type ReadSet = ReadonlyMap<string, boolean>;

type Ending = 'ended' | 'overran';

interface TurnSettings extends Pick<Turn, 'key' | 'backoff'> {
  readonly limitMs: number;
  readonly clock: Clock;
}

export class Turn {
  readonly started: Promise<unknown>;
  /** Never resolves before `started`, so that a turn that is abandoned early keeps the others in order. */
  readonly finished: Promise<Ending>;
  /** The key in whose queue it waits, if any. */
  readonly key: string | undefined;
  hasStarted = false;
  /** Passed on among the turns that write `key`. */
  readonly backoff: ConflictBackoff;
  readonly #clock: Clock;
  #hasSuccessor = false;
  #isOver = false;
  #deadlineMs = 0;
  #cancelTimer = () => {};
  readonly #ending = createDeferred<Ending>();

  /** @param claim called once the turns `ahead` have finished. It returns the earlier claims. */
  constructor({ key, backoff, limitMs, clock }: TurnSettings, ahead: readonly Turn[], claim: (turn: Turn) => Turn[]) {
    this.key = key;
    this.backoff = backoff;
    this.#clock = clock;
    const awaitClaims = () => this.#await(this.#isOver ? [] : claim(this));
    this.started = ahead.length === 0 ? awaitClaims() : this.#await(ahead).then(awaitClaims);
    this.finished = this.started.then(() => {
      this.hasStarted = true;
      this.endAfter(limitMs, 'overran');
      return this.#ending.promise;
    });
  }

  async #await(turns: readonly Turn[]): Promise<void> {
    for (const turn of turns) turn.#hasSuccessor = true;
    if ((await Promise.all(turns.map((turn) => turn.finished))).includes('overran')) this.end('overran');
  }

  get isRunning(): boolean {
    return this.hasStarted && !this.#isOver;
  }

  /** Whether a transaction that ran before this turn started still writes the key that it is waiting for. */
  isStillQueuedFor(keys: ReadSet): boolean {
    return !this.hasStarted && this.key !== undefined && keys.get(this.key) === true;
  }

  /** Whether others wait for this turn, and would still do so after `ms`. */
  blocksOthersFor(ms: number): boolean {
    return this.#hasSuccessor && !this.#isOver && this.#clock.monotonicMs() + ms < this.#deadlineMs;
  }

  /** Replaces the turn's time limit. */
  endAfter(ms: number, ending: Ending = 'ended'): void {
    if (ms === 0) this.end(ending);
    if (this.#isOver) return;
    this.#cancelTimer();
    this.#deadlineMs = this.#clock.monotonicMs() + ms;
    this.#cancelTimer = this.#clock.after(ms, () => this.end(ending), { unref: true });
  }

  /** May be called at any time, and repeatedly. */
  end(ending: Ending = 'ended'): void {
    this.#isOver = true;
    this.#cancelTimer();
    this.#ending.resolve(ending);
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
  readonly #lastInQueue = new Map<string, Turn>();
  readonly #outdatedControllers = new Map<string, AbortController>();

  constructor(settings: RetrySettings) {
    this.#settings = settings;
  }

  /** Whether a commit would invalidate the reads of a transaction that has a turn or is next in line for one. */
  wouldOvertake(keys: ReadSet): boolean {
    return this.contestedKeyOf(keys) !== undefined;
  }

  /**
   * @param isEager starts without waiting for the current writers of keys that it only reads, at the risk of one more
   * run. Waiting can deadlock until a turn overruns: a writer's function may call a transaction that is queued next.
   */
  take(keys: ReadSet, limitMs: number, isEager: boolean): Turn {
    const key = this.contestedKeyOf(keys);
    const last = key === undefined ? undefined : this.#lastInQueue.get(key);
    const ahead = last === undefined ? this.#conflictingClaims(key === undefined ? [] : [[key, true]]) : [last];
    const previous = key === undefined ? undefined : (last ?? this.#claims.get(key)?.writer);
    const backoff = previous?.backoff ?? new ConflictBackoff(this.#settings);
    const settings = { key, backoff, limitMs, clock: this.#settings.clock };
    const turn = new Turn(settings, ahead, (self) => this.#claim(self, keys, isEager));
    if (key !== undefined) this.#lastInQueue.set(key, turn);
    void turn.finished.then(() => this.#forget(turn, keys));
    return turn;
  }

  /** Aborted when a turn in the same queue has finished without writing the queue's key. */
  whenOutdated({ key }: Turn): AbortSignal | undefined {
    if (key === undefined) return undefined;
    const controller = this.#outdatedControllers.get(key) ?? new AbortController();
    this.#outdatedControllers.set(key, controller);
    return controller.signal;
  }

  /** @param committed the keys of the transaction's last run; empty if it failed */
  finish(turn: Turn, committed: ReadSet, cooldownMs: number): void {
    const { key, hasStarted } = turn;
    turn.endAfter(hasStarted ? cooldownMs : 0);
    if (key === undefined || !hasStarted || committed.get(key)) return;
    this.#outdatedControllers.get(key)?.abort('outdated');
    this.#outdatedControllers.delete(key);
  }

  contestedKeyOf(keys: ReadSet): string | undefined {
    for (const [key, isWritten] of keys)
      if (isWritten && (this.#claims.has(key) || this.#lastInQueue.has(key))) return key;
    return undefined;
  }

  #conflictingClaims(keys: Iterable<readonly [string, boolean]>): Turn[] {
    return [...keys].flatMap(([key, isWritten]) => {
      const { writer, readers = [] } = this.#claims.get(key) ?? {};
      return [...(writer ? [writer] : []), ...(isWritten ? readers : [])];
    });
  }

  /** Claims all keys in one step, so turns cannot wait for each other in a cycle. */
  #claim(turn: Turn, keys: ReadSet, isEager: boolean): Turn[] {
    const earlier = this.#conflictingClaims([...keys].filter(([, isWritten]) => isWritten || !isEager));
    for (const [key, isWritten] of keys) {
      const claims = this.#claims.get(key) ?? { readers: new Set() };
      if (!isWritten) claims.readers.add(turn);
      this.#claims.set(key, isWritten ? { writer: turn, readers: new Set() } : claims);
    }
    return earlier;
  }

  #forget(turn: Turn, keys: ReadSet): void {
    for (const key of keys.keys()) {
      if (this.#lastInQueue.get(key) === turn) this.#lastInQueue.delete(key);
      if (!this.#lastInQueue.has(key)) this.#outdatedControllers.delete(key);
      const claims = this.#claims.get(key);
      if (claims === undefined) continue;
      if (claims.writer === turn) claims.writer = undefined;
      claims.readers.delete(turn);
      if (claims.writer === undefined && claims.readers.size === 0) this.#claims.delete(key);
    }
  }
}

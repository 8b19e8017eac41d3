import type { Clock } from '../../base/clock.ts';
import type { Replica } from '../../replica/replica.ts';
import type { AcceptBursts } from './accept-bursts.ts';

/** A node that has just caught up may reject request IDs for twice this long. Shorter intervals cost idle CPU time. */
const SAMPLE_INTERVAL_MS = 250;

/**
 * Tracks the epoch of the request records (`kv/request-records.ts`) up to which the node has read its sockets.
 *
 * The applied epoch would be too recent: a node that was frozen for an hour may catch up before it reads a request that
 * has waited as long in a socket, or in the listen backlog. A sample of the applied epoch therefore counts only at the
 * next timer, after the event loop has polled the sockets again. No local clock is compared, because they may all stop
 * while a machine is suspended.
 */
export class ReadProgress {
  /** Input that is read from now on has reached the machine in this epoch or later, if its socket was being polled. */
  epoch = 0;
  /** The same for connections that are accepted from now on. */
  backlogEpoch = 0;
  /** How many samples have counted so far. */
  sampleCount = 0;
  readonly #clock: Clock;
  readonly #replica: Pick<Replica, 'view'>;
  readonly #acceptBursts: Pick<AcceptBursts, 'takeBacklogWasEmpty'>;

  constructor(clock: Clock, replica: Pick<Replica, 'view'>, acceptBursts: Pick<AcceptBursts, 'takeBacklogWasEmpty'>) {
    this.#clock = clock;
    this.#replica = replica;
    this.#acceptBursts = acceptBursts;
  }

  /** Call before the HTTP port is opened. Returns a function that stops sampling. */
  start(): () => void {
    let sample = this.#replica.view.requestRecords.epoch;
    let cancel = () => {};
    const step = () => {
      this.epoch = sample;
      if (this.#acceptBursts.takeBacklogWasEmpty()) this.backlogEpoch = sample;
      this.sampleCount++;
      sample = this.#replica.view.requestRecords.epoch;
      cancel = this.#clock.after(SAMPLE_INTERVAL_MS, step);
    };
    step();
    return () => cancel();
  }

  /** Calls `callback` after the event loop has polled the sockets once more. Does nothing without an HTTP port. */
  afterNextPoll(callback: () => void): void {
    if (this.sampleCount > 0) this.#clock.endOfIteration(() => this.#clock.endOfIteration(callback));
  }
}

/** An epoch from before the first request in one connection's input had completely reached the machine. */
export class ArrivalBound {
  epoch: number;
  readonly #progress: ReadProgress;
  /** Until this sample, the socket may still hold input from before it was accepted or resumed. */
  #firstValidSample: number;
  #isAwaitingQuietPoll = false;
  #hadActivity = false;

  constructor(progress: ReadProgress) {
    this.#progress = progress;
    this.epoch = progress.backlogEpoch;
    this.#firstValidSample = progress.sampleCount + 2;
  }

  /** @param isBehindRequest whether a complete request is waiting in the input, whose epoch the new bytes then share */
  onInput(isBehindRequest: boolean): void {
    this.#hadActivity = true;
    if (!isBehindRequest && this.#progress.sampleCount >= this.#firstValidSample) this.epoch = this.#progress.epoch;
  }

  /** A client that sends large values may be paused more often than samples are taken, so this waits for no sample. */
  onResumed(): void {
    this.#firstValidSample = Number.POSITIVE_INFINITY;
    this.#hadActivity = true;
    if (!this.#isAwaitingQuietPoll) this.#awaitQuietPoll();
  }

  /** A poll that delivers nothing shows that the socket is empty. */
  #awaitQuietPoll(): void {
    this.#isAwaitingQuietPoll = true;
    this.#hadActivity = false;
    this.#progress.afterNextPoll(() => {
      this.#isAwaitingQuietPoll = false;
      if (this.#hadActivity) this.#awaitQuietPoll();
      else this.#firstValidSample = 0;
    });
  }
}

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
}

/** An epoch from before the first request in one connection's input had completely reached the machine. */
export class ArrivalBound {
  epoch: number;
  readonly #progress: ReadProgress;
  /** The first sample since which the socket has been polled without a pause. */
  #firstValidSample = 0;

  constructor(progress: ReadProgress) {
    this.#progress = progress;
    this.epoch = progress.backlogEpoch;
    this.onResumed();
  }

  /** Call when bytes arrive while no complete request is waiting in the input. */
  onFreshInput(): void {
    if (this.#progress.sampleCount >= this.#firstValidSample) this.epoch = this.#progress.epoch;
  }

  /** The socket may hold requests of any age, and the sample that counts next was taken before it was polled. */
  onResumed(): void {
    this.#firstValidSample = this.#progress.sampleCount + 2;
  }
}

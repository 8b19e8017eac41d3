import type { Socket } from 'node:net';
import { thisPlatform } from '../../base/platform.ts';
import type { Replica } from '../../replica/replica.ts';
import { THRESHOLDS } from '../sharing/limits.ts';
import type { AcceptBursts } from './accept-bursts.ts';
import type { ArrivalBound } from './arrival-bound.ts';
import { ArrivalEpochs } from './arrival-epochs.ts';
import type { SocketReader, SocketServices } from './socket-reader.ts';

/** A node that has just caught up may reject request IDs for twice this long. Shorter intervals cost idle CPU time. */
const SAMPLE_INTERVAL_MS = 250;

type Services = SocketServices & { readonly replica: Pick<Replica, 'view'> };

interface DatedConnection {
  readonly socketReader: SocketReader;
  /** Null if the connection's protocol has no request IDs. */
  readonly arrivalBound: ArrivalBound | null;
}

/**
 * Dates what waits in the kernel's queues, which are the listen backlog and each HTTP socket, in epochs of the request
 * records (`kv/request-records.ts`).
 *
 * The applied epoch would be too recent: a node that was frozen for an hour may catch up before it reads a request that
 * has waited as long. So a sample of that epoch counts only once everything that a queue held at the time has left it:
 * when the queue has been empty, or has delivered as much as it can hold. No local clock is compared, because they may
 * all stop while a machine is suspended.
 *
 * - The listen backlog has been empty when an event loop iteration accepts no connection. It can hold `backlogMax`
 *   connections.
 * - A socket has been empty when a poll reads less than it could. Once per epoch, the node polls paused sockets too,
 *   and holds what it reads. On Linux, a socket can hold the limit in `tcp_rmem`.
 * - With TLS, no request waits in the backlog, and a byte arrives when its TLS record is complete.
 *
 * A copy that waits for a lock, or for the rest of its body, has a known ID. It moves to the current epoch for as long
 * as it is not late and has no record.
 */
export class ReadProgress {
  readonly #services: Services;
  readonly #acceptBursts: AcceptBursts;
  readonly #connections: Iterable<DatedConnection>;
  /** By `AcceptBursts.acceptingIterations`. */
  readonly #backlog = new ArrivalEpochs();
  /** The latest sample after which the event loop has polled the sockets. */
  #polledEpoch = 0;
  /** Null unless `#continueSweeps` is scheduled. */
  #sweeping: SocketReader[] | null = null;

  constructor(services: Services, acceptBursts: AcceptBursts, connections: Iterable<DatedConnection>) {
    this.#services = services;
    this.#acceptBursts = acceptBursts;
    this.#connections = connections;
  }

  /** Call before the HTTP port is opened. Returns a function that stops sampling. */
  start(): () => void {
    const { clock, replica } = this.#services;
    let sample = replica.view.requestRecords.epoch;
    let cancel = () => {};
    const step = () => {
      this.#polledEpoch = sample;
      sample = replica.view.requestRecords.epoch;
      this.#dateBacklog(sample);
      this.#dateConnections(sample);
      cancel = clock.after(SAMPLE_INTERVAL_MS, step);
    };
    step();
    return () => cancel();
  }

  /** Returns an epoch from before the first byte of a new connection. With TLS, that byte follows the handshake. */
  epochOfAccepted(socket: Socket): number {
    return 'encrypted' in socket ? this.#polledEpoch : this.#backlog.at(this.#acceptBursts.acceptingIterations);
  }

  #dateBacklog(sample: number): void {
    const position = this.#acceptBursts.acceptingIterations;
    const capacity = this.#services.limits.backlogMax * thisPlatform.backlogFactor + 1;
    if (this.#acceptBursts.takeBacklogWasEmpty()) this.#backlog.mark(position, this.#polledEpoch);
    this.#backlog.mark(position + capacity, sample);
  }

  #dateConnections(sample: number): void {
    const { clock, replica, memory, limits } = this.#services;
    const behind: SocketReader[] = [];
    for (const { arrivalBound, socketReader } of this.#connections) {
      if (arrivalBound === null) continue;
      arrivalBound.renew(replica.view.requestRecords);
      if (socketReader.nextEpoch !== sample) behind.push(socketReader);
    }
    if (behind.length === 0) return;
    const budgetBytes = memory.isUnderPressure ? 0 : limits.heldBytesMax * THRESHOLDS.sweepMemoryRatio;
    for (const reader of behind) reader.sweep(sample, budgetBytes / behind.length);
    if (this.#sweeping === null) clock.endOfIteration(this.#continueSweeps);
    this.#sweeping = behind;
  }

  readonly #continueSweeps = (): void => {
    const unfinished = this.#sweeping?.filter((reader) => reader.continueSweep()) ?? [];
    this.#sweeping = unfinished.length > 0 ? unfinished : null;
    if (this.#sweeping !== null) this.#services.clock.endOfIteration(this.#continueSweeps);
  };
}

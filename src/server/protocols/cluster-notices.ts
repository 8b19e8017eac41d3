/**
 * Tells the clients that have sent `mn notice cluster` which cluster this is and where its members are: once at the
 * start, and again after every change. Polling would cost thousands of idle clients a request each, and would still
 * miss a node that is replaced between two polls.
 */
import { hostAndPort } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import type { Configuration, NodeAddress, NodeId } from '../../raft/state/types.ts';
import type { Replica } from '../../replica/replica.ts';
import { clusterTagOf } from '../requests/protocol.ts';

export interface AdvertisedMembers {
  /** The log index of the configuration, by which a client recognizes the outdated list of a lagging node. */
  readonly index: number;
  /** Client addresses, as `host:port`. */
  readonly addresses: readonly string[];
}

interface NoticeSources {
  readonly clock: Clock;
  readonly replica: Pick<Replica, 'status'>;
  readonly cluster?: string;
  readonly members?: () => AdvertisedMembers;
}

/** How soon clients learn of a change. A node that leaves the cluster checks once more before it drains them. */
const CHECK_INTERVAL_MS = 250;
/** Each notice takes a system call, so notifying all connections at once would stall the node. */
const NOTICES_PER_ITERATION_MAX = 256;
/** With the longest host names, more would exceed the 4,096 bytes that the client library accepts in a line. */
const ADVERTISED_MEMBERS_MAX = 15;

/** Includes learners: they serve clients, and may be all that remains when a single node is replaced. */
export function advertiseMembers(
  { index, configuration }: { readonly index: number; readonly configuration: Configuration },
  listedNodes: readonly (NodeAddress & { readonly id: NodeId })[],
): AdvertisedMembers {
  const nodes = configuration.details.flatMap(
    ({ id, address }) => address ?? listedNodes.filter((node) => node.id === id),
  );
  return {
    index,
    addresses: nodes.slice(-ADVERTISED_MEMBERS_MAX).map(({ host, clientPort }) => hostAndPort(host, clientPort)),
  };
}

export class ClusterNotices {
  readonly #sources: NoticeSources;
  readonly #listeners = new Set<() => void>();
  #current = Buffer.alloc(0);
  #cancelCheck = () => {};

  constructor(sources: NoticeSources) {
    this.#sources = sources;
  }

  /** The `CLUSTER` line. It is the same object until its content changes. */
  get current(): Buffer {
    return this.#current;
  }

  addListener(onChange: () => void): void {
    this.refresh();
    if (this.#listeners.size === 0) this.#scheduleCheck();
    this.#listeners.add(onChange);
  }

  removeListener(onChange: () => void): void {
    if (this.#listeners.delete(onChange) && this.#listeners.size === 0) this.#cancelCheck();
  }

  refresh(): void {
    const { cluster = '', replica, members } = this.#sources;
    const { index = 0, addresses = [] } = members?.() ?? {};
    const identity = `name=${cluster} id=${clusterTagOf(replica)}`;
    const { level, healthProblemCode } = replica.status();
    // Other causes come and go, and each change would notify every client.
    const waiting = healthProblemCode === 'overlookedData' ? ` waiting=${healthProblemCode}` : '';
    const line = Buffer.from(
      `CLUSTER ${identity} index=${index} members=${addresses.join(',')} level=${level}${waiting}\r\n`,
    );
    if (line.equals(this.#current)) return;
    this.#current = line;
    this.#notify([...this.#listeners]);
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#sources.clock.after(CHECK_INTERVAL_MS, () => {
      this.#scheduleCheck();
      this.refresh();
    });
  }

  #notify(remaining: (() => void)[]): void {
    for (const onChange of remaining.splice(-NOTICES_PER_ITERATION_MAX)) onChange();
    if (remaining.length > 0) this.#sources.clock.endOfIteration(() => this.#notify(remaining));
  }
}

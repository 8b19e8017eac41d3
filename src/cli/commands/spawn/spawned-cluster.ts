/** Aggregates the states that the spawned nodes report, and detects when the cluster is serving. */
import type { Clock } from '../../../base/clock.ts';
import type { NodeConfig } from '../../../config/schema.ts';
import type { Supervisor } from './supervisor.ts';

/** How long to wait for the remaining nodes once a majority is serving. A healthy startup takes less. */
const STRAGGLER_WAIT_MS_MAX = 1_500;

export type SpawnedNode = Pick<Supervisor, 'state' | 'leadership' | 'pid' | 'voters' | 'members' | 'skipsHttpPort'>;
type NodesById = ReadonlyMap<number, SpawnedNode>;

export interface StartupListener {
  /** Called once: when all nodes are serving, or when a majority is and the wait for the rest times out. */
  onServing(): void;
  /** Called at most once, if the cluster is not serving because it needs some of these voters, which are not listed. */
  onMajorityUnlisted(ids: readonly number[]): void;
}

export class SpawnedCluster {
  readonly #nodes: NodesById;
  readonly #clock: Clock;
  readonly #listener: StartupListener;
  #hasAnnouncedServing = false;
  #cancelWait: (() => void) | undefined;
  #cancelMajorityReport: (() => void) | undefined;

  constructor(nodes: NodesById, clock: Clock, listener: StartupListener) {
    this.#nodes = nodes;
    this.#clock = clock;
    this.#listener = listener;
  }

  /** The nodes that wait to be added to the cluster. */
  get nonMembers(): number[] {
    const members = [...this.#nodes.values()].flatMap((node) => node.members);
    if (members.length === 0) return [];
    const isWaiting = (id: number) => !members.includes(id) && !['serving', 'removed'].includes(this.stateOf(id));
    return [...this.#nodes.keys()].filter(isWaiting);
  }

  /** The voters that the configuration lacks, and that this spawner therefore does not run. */
  get unlistedVoters(): number[] {
    return this.#unlistedAmong(this.#servingNodes().flatMap((node) => node.voters));
  }

  /** The leader reported for the highest term; 0 if none is known. */
  get leader(): number {
    const known = [...this.#nodes.values()].map(({ leadership }) => leadership).filter(({ leader }) => leader !== 0);
    return known.sort((a, b) => b.term - a.term)[0]?.leader ?? 0;
  }

  stateOf(nodeId: number): Supervisor['state'] {
    return this.#nodes.get(nodeId)?.state ?? 'down';
  }

  pidOf(nodeId: number): number | undefined {
    return this.#nodes.get(nodeId)?.pid;
  }

  httpPortOf({ id, httpPort }: Pick<NodeConfig, 'id' | 'httpPort'>): number | undefined {
    return this.#nodes.get(id)?.skipsHttpPort ? undefined : httpPort;
  }

  close(): void {
    this.#hasAnnouncedServing = true;
    this.#cancelWait?.();
    this.#cancelMajorityReport?.();
  }

  /**
   * Calls `onServing` if the cluster is now serving. Must be called whenever a node's state changes.
   * @param hasTimedOut whether the wait for the remaining nodes has expired
   */
  checkServing(hasTimedOut = false): void {
    if (hasTimedOut) this.#cancelWait = undefined;
    const members = [...this.#nodes.values()].filter(({ state }) => state !== 'removed');
    const serving = this.#servingNodes().length;
    if (this.#hasAnnouncedServing) return;
    if (serving === 0) this.#checkListedMajority();
    if (serving <= (members.length - this.nonMembers.length) / 2) return;
    if (serving < members.length && !hasTimedOut) {
      this.#cancelWait ??= this.#clock.after(STRAGGLER_WAIT_MS_MAX, () => this.checkServing(true));
      return;
    }
    this.close();
    this.#listener.onServing();
  }

  /** Reports after a wait, because the other voters may run elsewhere, or a node's membership may be outdated. */
  #checkListedMajority(): void {
    const lacksMajority = ({ voters }: SpawnedNode) =>
      voters.length > 0 && this.#unlistedAmong(voters).length >= voters.length / 2;
    const node = [...this.#nodes.values()].find(lacksMajority);
    if (node === undefined) return;
    const ids = this.#unlistedAmong(node.voters);
    this.#cancelMajorityReport ??= this.#clock.after(STRAGGLER_WAIT_MS_MAX, () => {
      if (this.#servingNodes().length === 0) this.#listener.onMajorityUnlisted(ids);
    });
  }

  #servingNodes(): SpawnedNode[] {
    return [...this.#nodes.values()].filter(({ state }) => state === 'serving');
  }

  #unlistedAmong(voters: readonly number[]): number[] {
    return [...new Set(voters)].filter((id) => !this.#nodes.has(id)).sort((a, b) => a - b);
  }
}

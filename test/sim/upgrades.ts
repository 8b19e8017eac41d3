import { RaftkvError } from '../../src/base/errors.ts';
import { jointVoteResult } from '../../src/raft/state/quorum.ts';
import type { Random } from '../support/random.ts';
import { type Binary, newer, older } from './binaries.ts';
import type { ClusterChecks } from './checks.ts';
import { isIneligible } from './member-checks.ts';
import type { Network } from './network.ts';
import type { SimNode } from './node.ts';
import { isNotLeader } from './operator.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/** How often the operator checks for nodes whose version is too old for their peers, in election timeouts. */
const VERSION_CHECK_TIMEOUTS = 3;

/**
 * A simulated operator who upgrades or rolls back the nodes of a running cluster one by one, and raises the cluster
 * level. No action may cut a node off from its peers for longer than it takes to start the newer version on it.
 */
export class Upgrades {
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #network: Network;
  readonly #checks: ClusterChecks;

  constructor(
    world: World,
    plan: Plan,
    random: Random,
    nodes: readonly SimNode[],
    network: Network,
    checks: ClusterChecks,
  ) {
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#network = network;
    this.#checks = checks;
  }

  /**
   * Call once. From then on, the operator upgrades nodes whose connections are refused as too old, and nodes that
   * reject an entry while neither they nor the others form a majority.
   */
  watchVersions(): void {
    if (this.#plan.upgrade === null) return;
    this.#world.after(VERSION_CHECK_TIMEOUTS * this.#plan.timing.electionTimeoutMs, () => {
      for (const node of this.#nodes) {
        const isStuck = this.#network.isBehindLevel(node.id) && this.#isSplit();
        if (isStuck || this.#network.isTooOld(node.id)) this.startWith(newer, node, () => {});
      }
      this.watchVersions();
    });
  }

  #isSplit(): boolean {
    const { voters, votersOutgoing } = this.#checks.members.newestCommitted ?? {
      voters: this.#plan.nodeIds,
      votersOutgoing: [],
    };
    const isMajority = (binary: Binary | null) => {
      const canVote = ({ core }: SimNode) => core !== null && !isIneligible(core);
      // What counts is the running version. A node that is still starting ignores the stop that would replace it.
      const votes = new Map(this.#nodes.map((node) => [node.id, node.incarnation?.binary === binary && canVote(node)]));
      return jointVoteResult(voters, votersOutgoing, votes) === 'won';
    };
    return !isMajority(newer) && !isMajority(older);
  }

  upgradeOne(onInjected: () => void): void {
    this.#startOneWith(newer, onInjected);
  }

  rollBackOne(onInjected: () => void): void {
    if (older !== null) this.#startOneWith(older, onInjected);
  }

  #startOneWith(binary: Binary, onInjected: () => void): void {
    const others = this.#nodes.filter((node) => node.isProvisioned && !node.isRemoved && node.binary !== binary);
    if (others.length > 0) this.startWith(binary, this.#random.pick(others), onInjected);
  }

  rollBack(nodes: readonly SimNode[], onInjected: () => void): void {
    for (const node of nodes) if (older !== null && !node.isRemoved) this.startWith(older, node, onInjected);
  }

  /**
   * Stops or kills a node, and restarts it with this version. A node that is already down uses the version on its next
   * start.
   */
  startWith(binary: Binary, node: SimNode, onInjected: () => void): void {
    this.#world.trace(() => `${node.id}: will run the ${binary === older ? 'older' : 'newer'} version`);
    node.binary = binary;
    if (node.incarnation === null || node.incarnation.binary === binary) return;
    if (this.#random.chance(0.5)) {
      node.stop(onInjected);
      return;
    }
    node.kill();
    onInjected();
    const delayMs = this.#plan.timing.electionTimeoutMs * this.#random.skewed(0.05, 2);
    this.#world.after(delayMs, () => {
      if (!node.isRemoved) node.start();
    });
  }

  /** Switches all nodes to the newer version for the rest of the run. */
  finish(): void {
    for (const node of this.#nodes) this.restart(node, newer);
  }

  /** Restarts a node with this version immediately, unless it already runs it. */
  restart(node: SimNode, binary: Binary | null): void {
    if (binary === null) return;
    node.binary = binary;
    if (node.incarnation === null || node.incarnation.binary === binary) return;
    node.kill();
    node.start();
  }

  /** Raises the cluster level through a random node, as `raftkv upgrade finish` does. */
  raise(onInjected: () => void): void {
    const up = this.#nodes.filter(({ incarnation, running }) => running !== null && incarnation?.paused === false);
    if (up.length === 0) return;
    const leaders = up.filter(({ core }) => core?.role === 'leader');
    const { id, incarnation, running } = this.#random.pick(leaders.length > 0 ? leaders : up);
    if (incarnation === null || running === null) return;
    this.#world.trace(() => `${id}: receives a request to raise the level`);
    this.#checks.levels.raiseRequested(incarnation, this.#plan.timing.requestTimeoutMs);
    const expected = (older ?? newer).highestSupportedLevel();
    incarnation.call(() => {
      running.replica.raiseLevel().then(
        () => {
          const { level } = running.replica.status();
          if (!incarnation.alive) return;
          onInjected();
          if (level >= expected) return;
          this.#world.fail('admin responses', `node ${id} reports that the level was raised, but it is ${level}`);
        },
        (error: unknown) => {
          this.#world.trace(() => `${id}: refuses: ${(error as Error).message}`);
          if (isNotLeader(error) || (error instanceof RaftkvError && error.code === 'UPGRADE_REFUSED')) return;
          this.#world.fail('admin responses', `raising the level: ${(error as Error).stack}`);
        },
      );
    });
  }
}

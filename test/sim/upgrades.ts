import { RaftkvError } from '../../src/base/errors.ts';
import { jointVoteResult } from '../../src/raft/state/quorum.ts';
import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import { isWithoutRights } from './member-checks.ts';
import type { Network } from './network.ts';
import { isNotLeader } from './operator.ts';
import type { Plan } from './plan.ts';
import type { SimNode } from './processes.ts';
import { newer, older, type Program } from './programs.ts';
import type { World } from './world.ts';

/** How often the operator looks for nodes that are too old for the others, in election timeouts. */
const LOOKS_TIMEOUTS = 3;

/**
 * Somebody who upgrades the nodes of a running cluster one by one, or goes back, and raises the level. Whatever they
 * do, no node may be lost to the others for longer than it takes to start the newer program there.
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
   * To be called once. From then on, nodes are upgraded whose links are refused because they are too old; and so are
   * those that refuse an entry while neither they nor the others are a majority.
   */
  mind(): void {
    if (this.#plan.upgrade === null) return;
    this.#world.after(LOOKS_TIMEOUTS * this.#plan.timing.electionTimeoutMs, () => {
      for (const node of this.#nodes) {
        const isStuck = this.#network.isBehindLevel(node.id) && this.#isSplit();
        if (isStuck || this.#network.isTooOld(node.id)) this.startWith(newer, node, () => {});
      }
      this.mind();
    });
  }

  #isSplit(): boolean {
    const { voters, votersOutgoing } = this.#checks.members.newestCommitted ?? {
      voters: this.#plan.nodeIds,
      votersOutgoing: [],
    };
    const isMajority = (program: Program | null) => {
      const hasVote = ({ core }: SimNode) => core !== null && !isWithoutRights(core);
      const votes = new Map(this.#nodes.map((node) => [node.id, node.program === program && hasVote(node)]));
      return jointVoteResult(voters, votersOutgoing, votes) === 'won';
    };
    return !isMajority(newer) && !isMajority(older);
  }

  upgradeOne(happened: () => void): void {
    this.#startOneWith(newer, happened);
  }

  oneGoesBack(happened: () => void): void {
    if (older !== null) this.#startOneWith(older, happened);
  }

  #startOneWith(program: Program, happened: () => void): void {
    const others = this.#nodes.filter((node) => node.begun && !node.ended && node.program !== program);
    if (others.length > 0) this.startWith(program, this.#random.pick(others), happened);
  }

  goBack(nodes: readonly SimNode[], happened: () => void): void {
    for (const node of nodes) if (older !== null && !node.ended) this.startWith(older, node, happened);
  }

  /**
   * Stops or kills a node, and starts it again with this program. One that is down starts with it when it comes back.
   */
  startWith(program: Program, node: SimNode, happened: () => void): void {
    this.#world.say(() => `${node.id}: is to run the ${program === older ? 'older' : 'newer'} program`);
    node.program = program;
    if (node.incarnation === null || node.incarnation.program === program) return;
    if (this.#random.chance(0.5)) {
      node.stop(happened);
      return;
    }
    node.kill();
    happened();
    const delayMs = this.#plan.timing.electionTimeoutMs * this.#random.skewed(0.05, 2);
    this.#world.after(delayMs, () => {
      if (!node.ended) node.start();
    });
  }

  /** All nodes run the newer program from now on. */
  finish(): void {
    for (const node of this.#nodes) this.restart(node, newer);
  }

  /** At once, unless it runs the program already. */
  restart(node: SimNode, program: Program | null): void {
    if (program === null) return;
    node.program = program;
    if (node.incarnation === null || node.incarnation.program === program) return;
    node.kill();
    node.start();
  }

  /** As `raftkv upgrade finish`, at any node. */
  raise(happened: () => void): void {
    const up = this.#nodes.filter(({ incarnation, running }) => running !== null && incarnation?.paused === false);
    if (up.length === 0) return;
    const leaders = up.filter(({ core }) => core?.role === 'leader');
    const { id, incarnation, running } = this.#random.pick(leaders.length > 0 ? leaders : up);
    if (incarnation === null || running === null) return;
    this.#world.say(() => `${id}: is asked to raise the level`);
    this.#checks.levels.asked(incarnation, this.#plan.timing.requestTimeoutMs);
    const expected = (older ?? newer).highestSupportedLevel();
    incarnation.call(() => {
      running.replica.raiseLevel().then(
        () => {
          const { level } = running.replica.status();
          if (!incarnation.alive) return;
          happened();
          if (level >= expected) return;
          this.#world.fail('operators are answered', `node ${id} says that the level is raised; it is ${level}`);
        },
        (error: unknown) => {
          this.#world.say(() => `${id}: refuses: ${(error as Error).message}`);
          if (isNotLeader(error) || (error instanceof RaftkvError && error.code === 'UPGRADE_REFUSED')) return;
          this.#world.fail('operators are answered', `raising the level: ${(error as Error).stack}`);
        },
      );
    });
  }
}

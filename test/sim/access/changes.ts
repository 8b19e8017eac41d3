import type { Random } from '../../support/random.ts';
import type { Network } from '../network.ts';
import type { SimNode } from '../node.ts';
import type { Plan } from '../plan.ts';
import { loginOf, userOf } from '../users.ts';
import type { World } from '../world.ts';
import { Conversation } from './conversation.ts';
import { filesOf, KEPT_KEY } from './files.ts';

/** Limits the number of keys, because some runs have a small store. */
const RANDOM_CHANGES_MAX = 4;
/**
 * A node notices within two election timeouts that it is cut off. The third covers clock drift, and pauses too short to
 * be detected.
 */
const NOTICE_TIMEOUTS = 3;

interface Withdrawal {
  /** From then on, not even a node that was cut off may accept a write. */
  readonly noticedAtMs: number;
}

/** An operator who replaces the files on a majority of the nodes, and on the others only much later. */
export class AccessChanges {
  /** The newest edition of the files. */
  edition = 0;
  /** How many changes the operator has seen through. */
  completed = 0;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #network: Network;
  /** What each node has on disk. */
  readonly #editions = new Map<number, number>();
  /** By the edition that is withdrawn. */
  readonly #withdrawals = new Map<number, Withdrawal>();
  #isFinishing = false;

  constructor(world: World, plan: Plan, random: Random, nodes: readonly SimNode[], network: Network) {
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#network = network;
  }

  begin(): void {
    this.updateAll();
    this.#planChange();
  }

  /** Ends the random changes. */
  finish(): void {
    this.#isFinishing = true;
  }

  editionOn({ id }: SimNode): number {
    return this.#editions.get(id) ?? 0;
  }

  /** Returns null unless a majority has withdrawn this edition. */
  withdrawalOf(edition: number): Withdrawal | null {
    // A change of the members can give the nodes with old files a majority again.
    const hasHalf = (voters: readonly number[]) =>
      2 * voters.filter((id) => (this.#editions.get(id) ?? 0) > edition).length >= voters.length;
    const leaders = this.#leaders();
    if (!leaders.every(({ core }) => hasHalf(core?.configurations.current.voters ?? [])))
      this.#withdrawals.delete(edition);
    return this.#withdrawals.get(edition) ?? null;
  }

  updateAll(): void {
    for (const node of this.#nodes) this.#update(node);
  }

  /** Copies a new edition to these nodes, one after the other. */
  change(nodes: readonly SimNode[], onWithdrawn: () => void): void {
    const edition = ++this.edition;
    const spreadMs = this.#random.pick([0, 0.1, 2]) * this.#plan.timing.electionTimeoutMs;
    for (const node of nodes) this.#world.after(this.#random.next() * spreadMs, () => this.#update(node));
    this.#world.after(spreadMs, () => this.#awaitMajority(edition, onWithdrawn));
  }

  #update(node: SimNode): void {
    if (this.#editions.get(node.id) === this.edition) return;
    this.#world.trace(() => `${node.id}: gets edition ${this.edition} of the files`);
    this.#editions.set(node.id, this.edition);
    node.replaceFiles(filesOf(this.edition));
  }

  #later(timeoutsMax: number, action: () => void): void {
    this.#world.after(this.#random.between(0, timeoutsMax) * this.#plan.timing.electionTimeoutMs, () => {
      if (!this.#isFinishing) action();
    });
  }

  #planChange(): void {
    this.#later(8, () => {
      const voters = this.#leaders()[0]?.core?.configurations.current.voters ?? this.#plan.nodeIds;
      const updated = this.#nodes.filter(({ id }) => voters.includes(id));
      while (2 * (updated.length - 1) > voters.length) updated.splice(this.#random.below(updated.length), 1);
      this.change(updated, () =>
        this.#later(20, () => {
          if (this.#random.chance(0.7)) this.updateAll();
          if (this.edition < RANDOM_CHANGES_MAX) this.#planChange();
        }),
      );
    });
  }

  /** The newest first. */
  #leaders(): SimNode[] {
    const leaders = this.#nodes.filter(({ running }) => running?.replica.core.role === 'leader');
    return leaders.sort((one, other) => (other.core?.term ?? 0) - (one.core?.term ?? 0));
  }

  /**
   * The cluster cannot know of files on a node that is down or cut off. The withdrawal therefore counts from when a
   * majority with the new files has served reads together: a first round tells the leader, and a second the others.
   */
  #awaitMajority(edition: number, onWithdrawn: () => void): void {
    if (edition !== this.edition) return;
    const { electionTimeoutMs } = this.#plan.timing;
    const [leader] = this.#leaders();
    const { term = 0, configurations } = leader?.core ?? {};
    const voters = configurations?.current.voters ?? [];
    const updated = this.#nodes.filter((node) => voters.includes(node.id) && this.editionOn(node) === edition);
    const connections = () => updated.map(({ id }) => this.#network.connectionOf(leader?.id ?? 0, id));
    const connectionsBefore = connections();
    const isUnbroken = () =>
      this.#leaders()[0] === leader &&
      leader?.core?.term === term &&
      connections().every((connection, i) => connection === connectionsBefore[i]);
    let isOver = false;
    const conclude = (isServed: boolean) => {
      if (isOver || edition !== this.edition) return;
      isOver = true;
      if (isServed && isUnbroken()) {
        this.#withdraw(edition - 1);
        onWithdrawn();
      } else this.#world.after(electionTimeoutMs / 4, () => this.#awaitMajority(edition, onWithdrawn));
    };
    this.#world.after(2 * electionTimeoutMs, () => conclude(false));
    if (2 * updated.length <= voters.length || leader === undefined) conclude(false);
    else readOnAll(updated, (isServed) => (isServed ? readOnAll(updated, conclude) : conclude(false)));
  }

  #withdraw(edition: number): void {
    this.#world.trace(() => `a majority has withdrawn edition ${edition}`);
    // A deposed leader keeps its followers until it notices that it is cut off itself.
    const timeouts = NOTICE_TIMEOUTS * Math.min(2, this.#leaders().length);
    const lastArrivalMs = Math.max(this.#world.nowMs, this.#network.lastArrivalMs);
    this.#withdrawals.set(edition, { noticedAtMs: lastArrivalMs + timeouts * this.#plan.timing.electionTimeoutMs });
    this.completed++;
  }
}

/** Does not call back if a connection is lost. */
function readOnAll(nodes: readonly SimNode[], onDone: (isServed: boolean) => void): void {
  const lines: string[] = [];
  for (const node of nodes) {
    const conversation = new Conversation(node);
    conversation.send(loginOf(userOf(0)));
    conversation.send(`get ${KEPT_KEY}\r\n`, ({ line }) => {
      conversation.close();
      if (lines.push(line) === nodes.length) onDone(lines.every((each) => each === 'END'));
    });
  }
}

import { RaftkvError } from '../../src/base/errors.ts';
import type { Configuration, MemberChange, NodeId } from '../../src/raft/state/types.ts';
import type { NotLeaderError } from '../../src/replica/admin/leader-requests.ts';
import type { NodeReplica } from '../../src/replica/assembly/node-replica.ts';
import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import type { IntactDirectories } from './intact-directories.ts';
import { committedIn } from './member-checks.ts';
import { addressOf, type SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/**
 * How often the operator checks for wrong configuration files, in election timeouts. Operators don't rush to fix what
 * may resolve itself.
 */
const CONFIG_CHECK_TIMEOUTS = 5;
/** The probability of adding a learner instead when there is none to promote. */
const LEARNER_FIRST_SHARE = 0.75;
/** How many times a request follows a redirect to the leader, which may be out of date. */
const REDIRECTS_MAX = 3;

/**
 * A simulated operator who changes the membership of a running cluster, through any node and at any time, but never in
 * a way that the cluster could not survive. Requests are often rejected, but an accepted request must be committed.
 */
export class Operator {
  /** Counts of request outcomes, by kind. */
  readonly counts: Record<string, number> = {};
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #directories: IntactDirectories;
  readonly #checks: ClusterChecks;
  #isFaultPhaseOver = false;

  constructor(
    world: World,
    plan: Plan,
    random: Random,
    nodes: readonly SimNode[],
    directories: IntactDirectories,
    checks: ClusterChecks,
  ) {
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#directories = directories;
    this.#checks = checks;
  }

  /** In this method and the following ones, `onAccepted` is called when the request is accepted. */
  add(onAccepted: () => void): void {
    this.#addNode(() => 0, onAccepted);
  }

  /** Call repeatedly until every machine has become a voter. */
  addAll(): void {
    const known = this.#committedConfiguration();
    const absent = this.#nodes.find(({ id }) => known !== null && !known.details.some((detail) => detail.id === id));
    if (known === null || absent === undefined) return;
    absent.join(known.details.map(({ id }) => id));
    this.#requestChange(
      { op: 'add', id: absent.id, address: addressOf(absent.id), joins: true, replaces: 0 },
      () => {},
    );
  }

  replace(onAccepted: () => void): void {
    this.#addNode(({ voters }) => {
      const old = this.#random.pick(voters);
      return this.#directories.mayLoseVoter(old) ? old : null;
    }, onAccepted);
  }

  remove(onAccepted: () => void): void {
    const known = this.#committedConfiguration();
    if (known === null) return;
    const id = this.#random.pick(known.details).id;
    if (known.voters.includes(id) && !this.#directories.mayLoseVoter(id)) return;
    this.#requestChange({ op: 'remove', id }, onAccepted);
  }

  promote(onAccepted: () => void): void {
    const learners = this.#committedConfiguration()?.learners ?? [];
    if (learners.length === 0 && this.#random.chance(LEARNER_FIRST_SHARE)) {
      this.#addNode(
        () => 0,
        (id) => this.#promoteLater(id, onAccepted),
        false,
      );
      return;
    }
    const id = this.#random.pick([...learners, ...learners, this.#random.pick(this.#nodes).id]);
    this.#requestChange({ op: 'promote', id }, onAccepted);
  }

  /** Retries until the learner is promoted. It has to catch up first, and other changes have to finish. */
  #promoteLater(id: NodeId, onAccepted: () => void): void {
    const delayMs = this.#random.between(1, 5) * this.#plan.timing.electionTimeoutMs;
    this.#world.after(delayMs, () => {
      if (this.#isFaultPhaseOver || this.#committedConfiguration()?.learners.includes(id) !== true) return;
      this.#requestChange({ op: 'promote', id }, onAccepted);
      this.#promoteLater(id, onAccepted);
    });
  }

  /** Restarts a removed node, as an operator who is unaware of the removal would. */
  startRemoved(onAccepted: () => void): void {
    const removed = this.#nodes.filter(({ isRemoved }) => isRemoved);
    if (removed.length === 0) return;
    onAccepted();
    this.#random.pick(removed).start();
  }

  /**
   * Must be called after the fault phase. From then on, the operator corrects the configuration file of a member that
   * reports it as wrong, if none of the nodes it lists remains. The member gets no other help.
   */
  watchConfigFiles(): void {
    this.#isFaultPhaseOver = true;
    this.#world.after(CONFIG_CHECK_TIMEOUTS * this.#plan.timing.electionTimeoutMs, () => {
      const members = this.#committedConfiguration()?.details.map(({ id }) => id) ?? [];
      for (const id of members) {
        const node = this.#nodes.find((each) => each.id === id);
        if (node === undefined || !this.#hasStaleConfig(node, members)) continue;
        this.#count('configFileCorrected');
        node.correctConfigFile(members);
      }
      this.watchConfigFiles();
    });
  }

  /**
   * Whether the node reports a problem with its configuration file, and neither that file nor its log lists a member
   * that knows the membership, from its own disk or from a peer.
   */
  #hasStaleConfig({ id, listed, running }: SimNode, members: readonly NodeId[]): boolean {
    if (running === null) return false;
    if (!['nodeListConflict', 'addressMismatch'].includes(running.replica.status().healthProblemCode)) return false;
    const logged = running.replica.core.configurations.current.details.map((detail) => detail.id);
    return !this.#nodes.some(({ id: other, core }) => {
      if (other === id || core === null || !members.includes(other)) return false;
      if (!listed.includes(other) && !logged.includes(other)) return false;
      return core.eligibility.lifecycle === 'normal' || core.configurations.committed.index > 0;
    });
  }

  backup(onAccepted: () => void): void {
    const node = this.#random.pick(this.#nodes);
    const { incarnation, running } = node;
    if (incarnation === null || running === null || incarnation.paused) return;
    const committed = this.#checks.lastCommitted;
    this.#world.trace(() => `${node.id}: receives a backup request`);
    incarnation.call(() => {
      this.#readBackup(node, running.replica, committed).then(
        () => onAccepted(),
        (error: unknown) => this.#handleRejected('backup', error),
      );
    });
  }

  /**
   * Adds a new node, which starts either before or after the cluster learns of it. It stays a learner unless it
   * `joins`.
   */
  #addNode(
    replacing: (known: Configuration) => NodeId | null,
    onAccepted: (id: NodeId) => void,
    joins = this.#random.chance(0.6),
  ): void {
    const known = this.#committedConfiguration();
    const absent = this.#nodes.filter((node) => node.isSpare && (!node.isProvisioned || node.isRemoved));
    if (known === null || absent.length === 0) return;
    const node = this.#random.pick(absent);
    const replaces = replacing(known);
    if (replaces === null || known.details.some(({ id }) => id === node.id)) return;
    const members = known.details.map(({ id }) => id);
    const { electionTimeoutMs } = this.#plan.timing;
    const begin = () => node.join(members);
    if (node.isRemoved) {
      // Wipe immediately, because the cluster may later come to depend on this data.
      node.wipe(members);
      begin();
    } else {
      this.#world.after(this.#random.pick([0, 0, electionTimeoutMs * 5]), begin);
    }
    const change = {
      op: 'add',
      id: node.id,
      address: addressOf(node.id),
      joins: joins || replaces !== 0,
      replaces,
    } as const;
    this.#requestChange(change, () => onAccepted(node.id));
  }

  /** The newest configuration that any node knows to be committed. */
  #committedConfiguration(): Configuration | null {
    let newest: Configuration | null = null;
    let at = 0;
    for (const { running } of this.#nodes) {
      const core = running?.replica.core;
      if (core === undefined || core.log.commitIndex <= at) continue;
      at = core.log.commitIndex;
      newest = committedIn(core);
    }
    return newest === null || newest.voters.length === 0 ? null : newest;
  }

  #requestChange(change: MemberChange, onAccepted: () => void): void {
    const up = this.#nodes.filter(({ incarnation, running }) => running !== null && incarnation?.paused === false);
    const leaders = up.filter(({ core }) => core?.role === 'leader');
    const candidates = this.#random.chance(0.5) ? leaders : up;
    if (candidates.length === 0) return;
    this.#directories.pending.add(change);
    // A request without a response may still be in flight.
    const { electionTimeoutMs, requestTimeoutMs } = this.#plan.timing;
    const forgetMs = requestTimeoutMs + 2 * this.#plan.network.idleTimeoutMs + 5 * electionTimeoutMs;
    this.#world.after(forgetMs, () => this.#directories.pending.delete(change));
    this.#sendChange(this.#random.pick(candidates), change, onAccepted, REDIRECTS_MAX);
  }

  /** Sends a request and follows redirects to the leader, as `raftkv member` does. */
  #sendChange(
    { id, incarnation, running }: SimNode,
    change: MemberChange,
    onAccepted: () => void,
    redirects: number,
  ): void {
    if (incarnation === null || incarnation.paused || running === null) return;
    this.#world.trace(() => `${id}: receives membership change ${JSON.stringify(change)}`);
    incarnation.call(() => {
      running.replica.changeMembers(change).then(
        () => {
          // The callback in which a process is killed still runs to completion here, but its response is never sent.
          if (!incarnation.alive) return;
          onAccepted();
          this.#handleAccepted(change);
        },
        (error: unknown) => {
          const leader = isNotLeader(error) ? this.#nodeOf(error.leader?.id) : undefined;
          if (leader === undefined || redirects === 0) this.#handleRejected(change.op, error);
          else this.#world.after(0, () => this.#sendChange(leader, change, onAccepted, redirects - 1));
        },
      );
    });
  }

  #nodeOf(id: NodeId | undefined): SimNode | undefined {
    return this.#nodes.find((node) => node.id === id);
  }

  #handleAccepted(change: MemberChange): void {
    this.#count(`${change.op} accepted`);
    this.#world.trace(() => `accepted: ${JSON.stringify(change)}`);
    if (this.#checks.members.wasEverCommitted((configuration) => isDone(configuration, change))) return;
    this.#world.fail('membership safety', `accepted but not committed: ${JSON.stringify(change)}`);
  }

  #handleRejected(what: string, error: unknown): void {
    const code = error instanceof RaftkvError ? error.code : 'none';
    const reason = /\(([A-Z_]+)\)$/.exec((error as Error).message)?.[1] ?? code;
    this.#count(`${what} ${reason}`);
    this.#world.trace(() => `refused: ${what}: ${(error as Error).message}`);
    if (code === 'MEMBER_CHANGE_REFUSED' || code === 'NOT_LEADER' || code === 'BACKUP_INVALID') return;
    this.#world.fail('admin responses', `${what}: ${(error as Error).stack}`);
  }

  async #readBackup({ id, disk }: SimNode, replica: NodeReplica, committed: number): Promise<void> {
    const { info, read, release } = await replica.backup();
    const pieces: Buffer[] = [];
    for (let at = 0; at < info.byteLength; ) {
      const piece = await read(at, 1000);
      pieces.push(piece);
      at += piece.length;
    }
    const isWhole = Buffer.concat(pieces).equals(disk.memory.contentOf(info.path));
    release();
    if (info.index < committed) {
      this.#world.fail(
        'backup completeness',
        `node ${id} serves a backup at index ${info.index}; the commit index was ${committed}`,
      );
    }
    if (!isWhole)
      this.#world.fail('backup completeness', `node ${id} serves a backup that differs from its file ${info.path}`);
  }

  #count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }
}

/** Each version has its own class for this error. */
export function isNotLeader(error: unknown): error is NotLeaderError {
  return error instanceof RaftkvError && error.code === 'NOT_LEADER';
}

function isDone({ voters, learners }: Configuration, change: MemberChange): boolean {
  const { id } = change;
  switch (change.op) {
    case 'add':
      return voters.includes(id) || learners.includes(id);
    case 'remove':
      return !voters.includes(id) && !learners.includes(id);
    case 'promote':
      return voters.includes(id);
    case 'update':
      return true;
  }
}

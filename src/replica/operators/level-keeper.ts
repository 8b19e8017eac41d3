import { RaftkvError } from '../../base/errors.ts';
import { listed } from '../../base/node-names.ts';
import { highestLevel, levelFor, thisProgram } from '../../base/versions.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component, type PeerHello } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { Mutating } from '../parts.ts';
import type { NextLevel } from '../replica.ts';
import { askLeader, mustLead } from './leader-requests.ts';

/** What the last hello of a member has said. */
interface Program {
  readonly newestSpoken: number;
  /** Since when each hello has said so. */
  readonly sinceMs: number;
}

/**
 * Raises the level of the cluster, by whose rules all replicas apply the log (docs/versions.md). Each node remembers
 * what the others speak, so that a new leader need not begin to count.
 */
export class LevelKeeper extends Component<Mutating<'transport'>> {
  readonly #programs = new Map<NodeId, Program>();
  readonly #startedAtMs = this.parts.clock.monotonicMs();
  /** A member has come back with another program. */
  #hasSeenUpgrade = false;
  #level = 0;
  /** The entry with which this leader has last raised the level. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** Requests of operators that have neither been done nor failed. */
  #requests = 0;

  constructor(parts: Mutating<'transport'>, loop: Loop) {
    super(parts, loop);
    this.#tellLevel();
  }

  override linkUp(peer: NodeId, { newestSpoken }: PeerHello): void {
    const known = this.#programs.get(peer)?.newestSpoken;
    if (known === newestSpoken) return;
    if (known !== undefined) this.#hasSeenUpgrade = true;
    this.#programs.set(peer, { newestSpoken, sinceMs: this.parts.clock.monotonicMs() });
  }

  override entriesApplied(): void {
    this.#tellLevel();
  }

  /** New links are told which level the cluster has reached. */
  #tellLevel(): void {
    const { level } = this.parts.stateMachine;
    if (level === this.#level) return;
    this.#level = level;
    this.parts.transport.setLevel(level);
  }

  override timePassed(nowMs: number): void {
    if (this.#level >= highestLevel() || !acceptsProposals(this.core)) return;
    const { to, obstacle } = this.#prospect();
    const isDue = this.#requests > 0 || this.#dueInMs(nowMs) === 0;
    if (to > this.#level && obstacle === null && isDue) this.#propose(to);
  }

  /**
   * Raises the level now. Resolves once that is done, also if there is nothing to raise.
   * @throws RaftkvError NOT_LEADER, UPGRADE_REFUSED
   */
  async raise(): Promise<void> {
    mustLead(this.loop);
    const { to, obstacle } = this.#prospect();
    if (obstacle !== null) throw refused(`the level of the cluster stays ${this.#level}: ${obstacle}`);
    if (to <= this.#level) return;
    this.#requests++;
    await askLeader(this.loop, {
      begin: () => this.#propose(to),
      find: () => this.#level >= to || undefined,
      timeoutMs: this.parts.timing.requestTimeoutMs,
      giveUp(_, text) {
        throw refused(text);
      },
    }).finally(() => this.#requests--);
  }

  /** See `ReplicaStatus`. */
  next(): NextLevel | null {
    if (this.core.leading === null) return null;
    const { clock, limits } = this.parts;
    const { to, obstacle } = this.#prospect();
    if (to > this.#level)
      return { level: to, dueInMs: Math.ceil(this.#dueInMs(clock.monotonicMs())), obstacle: obstacle ?? '' };
    // The members in the way first have to run a newer program, and then for the whole time.
    return obstacle === null ? null : { level: to, dueInMs: limits.levelDelayMs, obstacle };
  }

  /** The other nodes that are members, or can turn out to be. */
  #others(): NodeId[] {
    return [...this.core.configurations.possibleMembers()].filter((id) => id !== this.core.id);
  }

  #prospect(): Prospect {
    const others = this.#others().map((id) => {
      return { id, isLinked: this.parts.transport.isUp(id), newestSpoken: this.#programs.get(id)?.newestSpoken ?? 0 };
    });
    const self = { id: this.core.id, isLinked: true, newestSpoken: thisProgram.newestSpoken };
    return prospectOf(this.#level, [self, ...others]);
  }

  /** The time until all members have run their programs for `levelDelayMs`. Then the leader raises the level. */
  #dueInMs(nowMs: number): number {
    // The delay lets operators go back to the older program. The first leader of a new cluster has none to go back to.
    if (this.core.leading?.firstIndex === 1 && !this.#hasSeenUpgrade) return 0;
    const othersSinceMs = this.#others().map((id) => this.#programs.get(id)?.sinceMs ?? nowMs);
    return Math.max(0, Math.max(this.#startedAtMs, ...othersSinceMs) + this.parts.limits.levelDelayMs - nowMs);
  }

  #propose(level: number): void {
    if (!this.#entry.isPending) this.#entry.append({ kind: 'raiseLevel', level });
  }
}

function refused(text: string): RaftkvError {
  return new RaftkvError(
    'UPGRADE_REFUSED',
    text,
    'Upgrade, start or remove the nodes that are in the way, and try again; `raftkv status` shows all nodes.',
  );
}

/** The program of a member, as far as this node knows it. */
interface MemberProgram {
  readonly id: NodeId;
  readonly isLinked: boolean;
  /** 0 if the member has never said. */
  readonly newestSpoken: number;
}

/** What can become of the level of a cluster. */
interface Prospect {
  /** The highest level that all members know, or the present one if that is as high. */
  readonly to: number;
  /** Why the level can't rise, although some member knows a higher one; null if nothing is in the way. */
  readonly obstacle: string | null;
}

/** @param members all of them, this node included */
function prospectOf(level: number, members: readonly MemberProgram[]): Prospect {
  const spoken = members.map(({ newestSpoken }) => newestSpoken);
  const to = Math.max(level, levelFor(Math.min(...spoken)));
  const newest = Math.max(...spoken);
  // Which levels a newer program knows, this one can't tell.
  const isAnyNewer = newest > thisProgram.newestSpoken;
  if (level >= highestLevel() && !isAnyNewer) return { to, obstacle: null };

  const away = idsOf(members.filter(({ isLinked }) => !isLinked));
  if (away.length > 0) return { to, obstacle: `${listed(away)} ${away.length > 1 ? 'are' : 'is'} not connected` };

  const isOlder = ({ newestSpoken }: MemberProgram) =>
    isAnyNewer ? newestSpoken < newest : levelFor(newestSpoken) < highestLevel();
  const older = idsOf(members.filter(isOlder));
  if (to > level || older.length === 0) return { to, obstacle: null };
  return { to, obstacle: `${listed(older)} ${older.length > 1 ? 'run' : 'runs'} an older program` };
}

function idsOf(members: readonly MemberProgram[]): NodeId[] {
  return members.map(({ id }) => id).sort((a, b) => a - b);
}

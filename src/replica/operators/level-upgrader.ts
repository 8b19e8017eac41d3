import { RaftkvError } from '../../base/errors.ts';
import { listed } from '../../base/node-names.ts';
import { highestLevel, levelFor, thisProgram } from '../../base/versions.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component, type PeerHello } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable } from '../parts.ts';
import type { NextLevel } from '../replica.ts';
import { assertLeader, runLeaderRequest } from './leader-requests.ts';

/** What the last hello of a member has said. */
interface PeerVersion {
  readonly newestSpoken: number;
  /** Since when each hello has said so. */
  readonly sinceMs: number;
}

/**
 * Raises the level of the cluster, by whose rules all replicas apply the log (docs/versions.md). Each node remembers
 * what the others speak, so that a new leader need not begin to count.
 */
export class LevelUpgrader extends Component<ContextWithMutable<'transport'>> {
  readonly #peerVersions = new Map<NodeId, PeerVersion>();
  readonly #startedAtMs = this.parts.clock.monotonicMs();
  /** A member has come back with another program. */
  #hasSeenUpgrade = false;
  #level = 0;
  /** The entry with which this leader has last raised the level. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** Requests of operators that have neither been done nor failed. */
  #pendingRequests = 0;

  constructor(parts: ContextWithMutable<'transport'>, loop: Loop) {
    super(parts, loop);
    this.#updateTransportLevel();
  }

  override linkUp(peer: NodeId, { newestSpoken }: PeerHello): void {
    const known = this.#peerVersions.get(peer)?.newestSpoken;
    if (known === newestSpoken) return;
    if (known !== undefined) this.#hasSeenUpgrade = true;
    this.#peerVersions.set(peer, { newestSpoken, sinceMs: this.parts.clock.monotonicMs() });
  }

  override entriesApplied(): void {
    this.#updateTransportLevel();
  }

  /** New links are told which level the cluster has reached. */
  #updateTransportLevel(): void {
    const { level } = this.parts.stateMachine;
    if (level === this.#level) return;
    this.#level = level;
    this.parts.transport.setLevel(level);
  }

  override onTimer(nowMs: number): void {
    if (this.#level >= highestLevel() || !acceptsProposals(this.core)) return;
    const { to, obstacle } = this.#planUpgrade();
    const isDue = this.#pendingRequests > 0 || this.#dueInMs(nowMs) === 0;
    if (to > this.#level && obstacle === null && isDue) this.#propose(to);
  }

  /**
   * Raises the level now. Resolves once that is done, also if there is nothing to raise.
   * @throws RaftkvError NOT_LEADER, UPGRADE_REFUSED
   */
  async raise(): Promise<void> {
    assertLeader(this.loop);
    const { to, obstacle } = this.#planUpgrade();
    if (obstacle !== null) throw upgradeRejectedError(`the level of the cluster stays ${this.#level}: ${obstacle}`);
    if (to <= this.#level) return;
    this.#pendingRequests++;
    await runLeaderRequest(this.loop, {
      start: () => this.#propose(to),
      poll: () => this.#level >= to || undefined,
      timeoutMs: this.parts.timing.requestTimeoutMs,
      onAbort(_, text) {
        throw upgradeRejectedError(text);
      },
    }).finally(() => this.#pendingRequests--);
  }

  /** See `ReplicaStatus`. */
  nextLevel(): NextLevel | null {
    if (this.core.leading === null) return null;
    const { clock, limits } = this.parts;
    const { to, obstacle } = this.#planUpgrade();
    if (to > this.#level)
      return { level: to, dueInMs: Math.ceil(this.#dueInMs(clock.monotonicMs())), obstacle: obstacle ?? '' };
    // The members in the way first have to run a newer program, and then for the whole time.
    return obstacle === null ? null : { level: to, dueInMs: limits.levelDelayMs, obstacle };
  }

  /** The other nodes that are members, or can turn out to be. */
  #otherMembers(): NodeId[] {
    return [...this.core.configurations.possibleMembers()].filter((id) => id !== this.core.id);
  }

  #planUpgrade(): UpgradePlan {
    const others = this.#otherMembers().map((id) => {
      return {
        id,
        isConnected: this.parts.transport.isUp(id),
        newestSpoken: this.#peerVersions.get(id)?.newestSpoken ?? 0,
      };
    });
    const self = { id: this.core.id, isConnected: true, newestSpoken: thisProgram.newestSpoken };
    return planUpgrade(this.#level, [self, ...others]);
  }

  /** The time until all members have run their programs for `levelDelayMs`. Then the leader raises the level. */
  #dueInMs(nowMs: number): number {
    // The delay lets operators go back to the older program. The first leader of a new cluster has none to go back to.
    if (this.core.leading?.firstIndex === 1 && !this.#hasSeenUpgrade) return 0;
    const othersSinceMs = this.#otherMembers().map((id) => this.#peerVersions.get(id)?.sinceMs ?? nowMs);
    return Math.max(0, Math.max(this.#startedAtMs, ...othersSinceMs) + this.parts.limits.levelDelayMs - nowMs);
  }

  #propose(level: number): void {
    if (!this.#entry.isPending) this.#entry.append({ kind: 'raiseLevel', level });
  }
}

function upgradeRejectedError(text: string): RaftkvError {
  return new RaftkvError(
    'UPGRADE_REFUSED',
    text,
    'Upgrade, start or remove the nodes that are in the way, and try again; `raftkv status` shows all nodes.',
  );
}

/** The program of a member, as far as this node knows it. */
interface MemberVersion {
  readonly id: NodeId;
  readonly isConnected: boolean;
  /** 0 if the member has never said. */
  readonly newestSpoken: number;
}

/** What can become of the level of a cluster. */
interface UpgradePlan {
  /** The highest level that all members know, or the present one if that is as high. */
  readonly to: number;
  /** Why the level can't rise, although some member knows a higher one; null if nothing is in the way. */
  readonly obstacle: string | null;
}

/** @param members all of them, this node included */
function planUpgrade(level: number, members: readonly MemberVersion[]): UpgradePlan {
  const versions = members.map(({ newestSpoken }) => newestSpoken);
  const to = Math.max(level, levelFor(Math.min(...versions)));
  const newest = Math.max(...versions);
  // Which levels a newer program knows, this one can't tell.
  const isAnyNewer = newest > thisProgram.newestSpoken;
  if (level >= highestLevel() && !isAnyNewer) return { to, obstacle: null };

  const disconnected = idsOf(members.filter(({ isConnected }) => !isConnected));
  if (disconnected.length > 0)
    return { to, obstacle: `${listed(disconnected)} ${disconnected.length > 1 ? 'are' : 'is'} not connected` };

  const isOlder = ({ newestSpoken }: MemberVersion) =>
    isAnyNewer ? newestSpoken < newest : levelFor(newestSpoken) < highestLevel();
  const older = idsOf(members.filter(isOlder));
  if (to > level || older.length === 0) return { to, obstacle: null };
  return { to, obstacle: `${listed(older)} ${older.length > 1 ? 'run' : 'runs'} an older program` };
}

function idsOf(members: readonly MemberVersion[]): NodeId[] {
  return members.map(({ id }) => id).sort((a, b) => a - b);
}

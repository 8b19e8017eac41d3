// Raises the cluster level (the cluster's feature version) once all members run a release that supports the new level.

import { RaftkvError } from '../../base/errors.ts';
import { nodesText } from '../../base/format.ts';
import {
  baseLevel,
  FIRST_LEVEL,
  highestLevelForProtocol,
  highestSupportedLevel,
  supportedVersions,
} from '../../base/versions.ts';
import { acceptsProposals } from '../../raft/local-log.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component, type PeerHello } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import { LeaderEntryTracker } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { NextLevel } from '../replica.ts';
import { assertLeader, runLeaderRequest } from './leader-requests.ts';

/** The protocol version that a member reported in its latest handshake. */
interface PeerVersion {
  readonly protocolMax: number;
  /** When the member first reported this version. */
  readonly firstReportedAtMs: number;
}

/**
 * Raises the cluster level, which determines the rules by which all replicas apply the log (docs/internals/formats.md).
 * Every node tracks its peers' versions, so that the upgrade delay does not restart when the leader changes.
 */
export class LevelUpgrader extends Component<ContextWithMutable<'transport'>> {
  readonly #peerVersions = new Map<NodeId, PeerVersion>();
  readonly #startedAtMs = this.context.clock.monotonicMs();
  #level = 0;
  /** Tracks the most recent level entry appended by this leader. */
  readonly #levelEntry = new LeaderEntryTracker(this.context, this.loop);
  /** Number of operator requests to raise the level that are still pending. */
  #pendingRequests = 0;

  constructor(context: ContextWithMutable<'transport'>, loop: Loop) {
    super(context, loop);
    this.#updateTransportLevel();
  }

  override onPeerConnected(peer: NodeId, { protocolMax }: PeerHello): void {
    if (this.#peerVersions.get(peer)?.protocolMax === protocolMax) return;
    this.#peerVersions.set(peer, { protocolMax, firstReportedAtMs: this.context.clock.monotonicMs() });
  }

  override onEntriesApplied(): void {
    this.#updateTransportLevel();
  }

  /** Passes the current cluster level to the transport, which refuses peers that do not support it. */
  #updateTransportLevel(): void {
    const { level } = this.context.stateMachine;
    if (level === this.#level) return;
    this.#level = level;
    this.context.transport.setLevel(level);
  }

  /** A new cluster gets its level right after the first no-op, so that its first clients can use every feature. */
  override onLeaderChanged(): void {
    this.onTimer(this.context.clock.monotonicMs());
  }

  override onTimer(nowMs: number): void {
    if (this.#level >= highestSupportedLevel() || !acceptsProposals(this.core)) return;
    const { to, obstacle } = this.#planUpgrade();
    const isDue = this.#pendingRequests > 0 || this.#msUntilAutoUpgrade(nowMs) === 0;
    if (to > this.#level && obstacle === null && isDue) this.#propose(to);
    else if (this.#level < this.#lowestLevel()) this.#propose(this.#lowestLevel());
  }

  /**
   * The level that needs neither the delay nor the absent members. They cannot return without support for the base
   * level, because the handshake would refuse them, and they supported the founding level at the bootstrap.
   *
   * No node serves below the base level, so a new cluster has its founding level before it serves. Only a founding
   * member can append the first level entry, because that entry precedes every membership change.
   */
  #lowestLevel(): number {
    // A founder that was rolled back has chosen another level, and must not be locked out.
    if (this.#level > FIRST_LEVEL) return baseLevel();
    const foundingLevel = this.context.meta.first?.foundingLevel ?? 0;
    return Math.max(baseLevel(), Math.min(foundingLevel, highestSupportedLevel()));
  }

  /**
   * Raises the cluster level without waiting for the delay. Resolves once the new level is applied, or immediately if
   * no higher level is available.
   *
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
      poll: () => {
        if (this.#level >= to) return true;
        // The next leader may not have the entry, so the caller must repeat the request there.
        if (this.loop.stopReason === null) assertLeader(this.loop);
        return undefined;
      },
      timeoutMs: this.context.timing.requestTimeoutMs,
      onAbort(_, text) {
        throw upgradeRejectedError(text);
      },
    }).finally(() => this.#pendingRequests--);
  }

  /** Returns the value of `ReplicaStatus.nextLevel`. */
  nextLevel(): NextLevel | null {
    if (this.core.leading === null || this.#level < baseLevel()) return null;
    const { clock, limits } = this.context;
    const { to, obstacle } = this.#planUpgrade();
    if (to > this.#level)
      return { level: to, dueInMs: Math.ceil(this.#msUntilAutoUpgrade(clock.monotonicMs())), obstacle: obstacle ?? '' };
    // The blocking members must be upgraded first, and the full delay starts after that.
    return obstacle === null ? null : { level: to, dueInMs: limits.levelDelayMs, obstacle };
  }

  /** The other nodes that are members, or may become members through an uncommitted configuration. */
  #otherMembers(): NodeId[] {
    return [...this.core.configurations.possibleMembers()].filter((id) => id !== this.core.id);
  }

  #planUpgrade(): UpgradePlan {
    const others = this.#otherMembers().sort((a, b) => a - b);
    const members = [this.core.id, ...others].sort((a, b) => a - b);
    const versions = members.map((id) => this.#protocolMaxOf(id));
    const to = Math.max(this.#level, highestLevelForProtocol(Math.min(...versions)));
    const newest = Math.max(...versions);
    // This node cannot know which levels a newer release supports.
    const isAnyNewer = newest > supportedVersions.protocolMax;
    if (this.#level >= highestSupportedLevel() && !isAnyNewer) return { to, obstacle: null };

    const disconnected = others.filter((id) => !this.context.transport.isUp(id));
    if (disconnected.length > 0)
      return { to, obstacle: `${nodesText(disconnected)} ${disconnected.length > 1 ? 'are' : 'is'} not connected` };

    const isOlder = (protocolMax: number) =>
      isAnyNewer ? protocolMax < newest : highestLevelForProtocol(protocolMax) < highestSupportedLevel();
    const older = members.filter((id) => isOlder(this.#protocolMaxOf(id)));
    if (to > this.#level || older.length === 0) return { to, obstacle: null };
    return { to, obstacle: `${nodesText(older)} ${older.length > 1 ? 'run' : 'runs'} an older version` };
  }

  /** The newest protocol version that the member supports, or 0 if it has never connected. */
  #protocolMaxOf(id: NodeId): number {
    return id === this.core.id ? supportedVersions.protocolMax : (this.#peerVersions.get(id)?.protocolMax ?? 0);
  }

  /**
   * Time remaining until all members have run their current version for `levelDelayMs` and the level is raised
   * automatically. The delay allows a rollback.
   */
  #msUntilAutoUpgrade(nowMs: number): number {
    const othersSinceMs = this.#otherMembers().map((id) => this.#peerVersions.get(id)?.firstReportedAtMs ?? nowMs);
    return Math.max(0, Math.max(this.#startedAtMs, ...othersSinceMs) + this.context.limits.levelDelayMs - nowMs);
  }

  #propose(level: number): void {
    if (this.#levelEntry.isPending) return;
    this.#levelEntry.append({ kind: 'raiseLevel', level });
    // The entry has no timestamp, so only this line tells an operator when rolling back stopped being possible.
    if (this.#levelEntry.isPending) this.context.logger.info({}, `raising the cluster level to ${level}`);
  }
}

function upgradeRejectedError(text: string): RaftkvError {
  return new RaftkvError(
    'UPGRADE_REFUSED',
    text,
    'Upgrade, start or remove the nodes that block the upgrade, and try again; `raftkv status` shows all nodes.',
  );
}

/** The cluster level that can be reached, and what is blocking an upgrade. */
interface UpgradePlan {
  /** The highest level that all members support, but never lower than the current level. */
  readonly to: number;
  /**
   * Why the level cannot be raised even though some member supports a higher one, or null if nothing is blocking it.
   */
  readonly obstacle: string | null;
}

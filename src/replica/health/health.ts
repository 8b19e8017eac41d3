// Detects conditions that need an operator, such as a lost quorum, a full disk or a configuration mismatch, and
// describes them for the log and the status report.

import { type Cause, causeOf, firstCause } from '../../base/cause.ts';
import { nodesText } from '../../base/format.ts';
import { baseLevel } from '../../base/versions.ts';
import { findMemberDetail, isMember } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import {
  type Configuration,
  type LostEntries,
  NO_NODE,
  type NodeAddress,
  type NodeId,
} from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { InitialCluster, ReplicaContext } from '../context.ts';
import type { Bootstrap } from '../membership/bootstrap.ts';
import type { ConnectedPeers } from '../membership/peer-selection.ts';
import {
  describeAbsentMembers,
  describeRestoreWait,
  ownInvitation,
  RESTORE_WAIT_REMEDY,
} from '../membership/restored-node.ts';
import type { Loop } from '../node-loop.ts';
import { isKeptAtLowLevel } from '../writes/low-level.ts';
import { recoverySteps } from './recovery-steps.ts';

const QUORUM_LOST_REMEDY = recoverySteps(['raftkv log verify DIRECTORY'])
  .map(({ text, commands }, i) => [`${i + 1}.`, text, ...commands.map((command) => `\`${command}\`.`)].join(' '))
  .concat('`raftkv snapshot restore` starts from a backup instead.')
  .join(' ');

const NODE_LIST_MISMATCH_REMEDY =
  'Use the same complete list of nodes in every configuration file, and restart this node. The first ' +
  'nodes of a new cluster start without --join.';

const LOG_MISMATCH_REMEDY =
  'Start all voters. If the others serve, this node has a different log from the majority: restart it, because its disk may still hold the ' +
  'right one. If the error persists, check its memory and disk, move its data directory away, for analysis, and start it: ' +
  'it will resync from the other nodes. If the others do not serve, keep this data directory: it may be right. See ' +
  'docs/guides/troubleshooting.md, "Replicas have diverged".';

const LOST_ENTRIES_REMEDY =
  'Find out whether its data directory was replaced by an older copy, as in the rollback of a virtual machine, or ' +
  'whether its disk ignores syncs. Either can lose acknowledged writes if the leader fails before the repair. To ' +
  'reset a node safely, start it with an empty data directory.';

/**
 * How long to remember a node from a different cluster. A running node reconnects every second, so after this much
 * silence it is assumed to be gone.
 */
const FOREIGN_PEER_TTL_MS = 10_000;

/**
 * Logs problems that keep the cluster from serving and warnings about this node, and exposes them for the status
 * report.
 */
export class HealthReporter extends Component {
  readonly #bootstrap: Bootstrap;
  readonly #connectedPeers: ConnectedPeers;
  /**
   * Nodes that belong to a different cluster, with a message naming both cluster ids and the time of their last
   * attempt.
   */
  readonly #foreignPeers = new Map<NodeId, { readonly text: string; readonly atMs: number }>();
  /** The most recently logged message for each kind of problem, keyed by the problem's remedy text. */
  readonly #lastLoggedByRemedy = new Map<string, string>();

  constructor(context: ReplicaContext, loop: Loop, bootstrap: Bootstrap, connectedPeers: ConnectedPeers) {
    super(context, loop);
    this.#bootstrap = bootstrap;
    this.#connectedPeers = connectedPeers;
  }

  recordForeignPeer(peer: NodeId, text: string): void {
    this.#foreignPeers.set(peer, { text, atMs: this.context.clock.monotonicMs() });
  }

  override onPeerConnected(peer: NodeId): void {
    this.#foreignPeers.delete(peer);
  }

  /** Why the cluster cannot serve requests or accept writes, from this node's point of view. */
  get problem(): Cause {
    const { nodeListConflict, waitingCause } = this.#bootstrap;
    const [foreign] = this.#foreignPeers.values();
    return firstCause(
      causeOf('diskFull', describeFullDisk(this.core)),
      causeOf('nodeListConflict', nodeListConflict && `${nodeListConflict}. ${NODE_LIST_MISMATCH_REMEDY}`),
      causeOf('awaitingMembers', this.#restoreWait),
      causeOf('clusterIdMismatch', foreign?.text ?? ''),
      waitingCause,
      causeOf('quorumLost', this.#lostQuorum),
      causeOf('addressMismatch', this.core.leader === NO_NODE ? this.#addressMismatch : ''),
      causeOf('diverged', this.#logDifference),
      causeOf('lowLevel', this.#lowLevel),
    );
  }

  /** Describes why no leader can be elected any more, or is empty. */
  get #lostQuorum(): string {
    if (this.core.leader !== NO_NODE) return '';
    return describeLostQuorum(this.core, this.#connectedPeers.nodesWithDataLoss()) || this.#totalLoss;
  }

  /** Describes a restored node that lacks its majority, with the causes and the remedy, or is empty. */
  get #restoreWait(): string {
    const wait = describeRestoreWait(this.core, this.#connectedPeers.lifecyclesInCluster());
    if (wait === '') return '';
    const absent = describeAbsentMembers(this.core, this.context);
    return `${wait}${absent === '' ? '' : `; ${absent}`}. ${RESTORE_WAIT_REMEDY}`;
  }

  /** Describes a leader that stays below the base level, or is empty. */
  get #lowLevel(): string {
    if (!isKeptAtLowLevel(this.context, this.core)) return '';
    const { stateMachine, nodeId } = this.context;
    const { leader } = this.core;
    return (
      `node ${nodeId} cannot write below cluster level ${baseLevel()}, and its leader, node ${leader}, keeps the ` +
      `cluster at level ${stateMachine.level}; to raise the level, run: raftkv upgrade finish`
    );
  }

  /**
   * Describes the loss of every node's data, which leaves no node that knows the voters, or is empty. The configuration
   * file may list learners, so a mere majority of its nodes would prove nothing.
   */
  get #totalLoss(): string {
    const { id: self, eligibility, configurations } = this.core;
    if (eligibility.lifecycle !== 'recovering' || configurations.current.voters.length > 0) return '';
    const lost = this.#connectedPeers.nodesWithDataLoss();
    const listed = this.context.initial.nodes.map(({ id }) => id);
    return lost.size > 0 && listed.every((id) => id === self || lost.has(id)) ? lostQuorumText(listed, listed) : '';
  }

  /** Describes where the core found this node's log to diverge from a leader's, or is empty if it has not. */
  get #logDifference(): string {
    const { id, difference } = this.core;
    if (difference === null) return '';
    const { leader, index } = difference;
    return `the log of node ${id} differs before entry ${index} from that of node ${leader}; if the others serve, node ${id} is wrong`;
  }

  /**
   * Describes a change of this node's address that the cluster does not know about, or is empty. Nodes with a higher id
   * keep dialing the old address.
   */
  get #addressMismatch(): string {
    return describeAddressMismatch(this.core, this.context.initial);
  }

  override onTimer(nowMs: number): void {
    // If the foreign node's id is that of a member, keep reporting it until it connects, however long it stays silent.
    for (const [peer, { atMs }] of this.#foreignPeers) {
      const isGone = nowMs - atMs > FOREIGN_PEER_TTL_MS && !isMember(this.core.configurations.current, peer);
      if (isGone) this.#foreignPeers.delete(peer);
    }
    this.logNewProblems();
  }

  logLostEntries({ peer, acknowledgedIndex }: LostEntries): void {
    this.context.logger.warn(
      { peer, acknowledgedIndex, remedy: LOST_ENTRIES_REMEDY },
      `node ${peer} has lost log entries that it had acknowledged, so its disk was probably rolled back; resending them`,
    );
  }

  /** Logs any problems that have not been logged yet. */
  logNewProblems(): void {
    const core = this.core;
    this.#logOnce('error', { code: 'QUORUM_LOST', remedy: QUORUM_LOST_REMEDY }, this.#lostQuorum);
    this.#logOnce(
      'error',
      { code: 'CONFIG_INVALID', remedy: NODE_LIST_MISMATCH_REMEDY },
      this.#bootstrap.nodeListConflict,
    );
    // Each reconnect detects the divergence again. Keep the logged state in between so that it is logged only once.
    const difference = this.#logDifference;
    if (difference !== '') this.#logOnce('error', { code: 'DIVERGED', remedy: LOG_MISMATCH_REMEDY }, difference);
    const restoreWait =
      ownInvitation(core) === null ? '' : describeRestoreWait(core, this.#connectedPeers.lifecyclesInCluster());
    this.#logOnce('warn', { remedy: RESTORE_WAIT_REMEDY }, restoreWait);
    this.#logOnce('warn', { remedy: `raftkv member update ${core.id}` }, this.#addressMismatch);
    this.#logOnce('warn', { remedy: 'raftkv upgrade finish' }, this.#lowLevel);
  }

  /**
   * Logs a problem unless its text is unchanged since the last call. An empty text means that the problem has cleared.
   */
  #logOnce(level: 'error' | 'warn', fields: { readonly code?: string; readonly remedy: string }, text: string): void {
    const isNew = text !== '' && text !== this.#lastLoggedByRemedy.get(fields.remedy);
    this.#lastLoggedByRemedy.set(fields.remedy, text);
    if (isNew) this.context.logger[level](fields, text);
  }
}

/** Describes a full disk and whether writes are rejected. A full disk on a minority of nodes does not block writes. */
export function describeFullDisk({ id, diskFull, clusterFull, leader }: CoreView): string {
  const ownDisk = diskFull ? `the disk of node ${id} is full: its log cannot grow until space is freed` : '';
  const refusal = 'no quorum of nodes has free disk space: writes are refused, reads are served';
  if (clusterFull) return ownDisk === '' ? refusal : `${ownDisk}; ${refusal}`;
  return leader === NO_NODE || !diskFull ? ownDisk : `${ownDisk}; the cluster accepts writes`;
}

/** Names the nodes that lost data if the remaining voters cannot form a quorum. Otherwise returns an empty string. */
export function describeLostQuorum(core: CoreView, lost: ReadonlySet<NodeId>): string {
  const { voters, votersOutgoing } = core.configurations.current;
  for (const group of [voters, votersOutgoing]) {
    const lostVoters = group.filter((id) => lost.has(id));
    if (group.length === 0 || (group.length - lostVoters.length) * 2 > group.length) continue;
    return lostQuorumText(lostVoters, group);
  }
  return '';
}

function lostQuorumText(lost: readonly NodeId[], voters: readonly NodeId[]): string {
  return (
    `${nodesText(lost)} lost data, so no majority of intact directories is left among ${nodesText(voters)}: ` +
    'the cluster has stopped to avoid losing acknowledged writes'
  );
}

/**
 * Describes a mismatch between this node's address in the cluster configuration and in its configuration file. Returns
 * an empty string if they agree.
 */
export function describeAddressMismatch({ id, configurations }: CoreView, { nodes }: InitialCluster): string {
  const own = nodes.find((node) => node.id === id)?.address;
  const known = findMemberDetail(configurations.current, id)?.address ?? null;
  if (own === undefined || known === null || formatAddress(own) === formatAddress(known)) return '';
  return (
    `the members know node ${id} at ${formatAddress(known)}, but its configuration file says ${formatAddress(own)}; ` +
    `to update the address, run: raftkv member update ${id}`
  );
}

function formatAddress({ host, clientPort, peerPort, adminPort }: NodeAddress): string {
  return `${host} (ports ${clientPort}, ${peerPort}, ${adminPort})`;
}

/** Describes the membership change in progress, or returns an empty string if there is none. */
export function describePendingMemberChange({ voters, votersOutgoing, learners, details }: Configuration): string {
  if (votersOutgoing.length > 0) return `the voters change from ${nodesText(votersOutgoing)} to ${nodesText(voters)}`;
  const joining = details.filter(({ id, joins }) => joins && learners.includes(id));
  return joining
    .map(
      ({ id, replaces }) =>
        `node ${id} receives all data, then it ${replaces === 0 ? 'votes' : `replaces node ${replaces}`}`,
    )
    .join('; ');
}

import { listed } from '../../base/node-names.ts';
import { detailOf, isMember } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Configuration, NO_NODE, type NodeAddress, type NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Bootstrap } from '../membership/bootstrap.ts';
import type { ConnectedPeers } from '../membership/peer-selection.ts';
import type { Loop } from '../node-loop.ts';
import type { InitialCluster, Parts } from '../parts.ts';

const QUORUM_LOST_REMEDY =
  'Bring back the disks of these nodes, as they were when they last stopped; an older copy of one must not come back. ' +
  '`raftkv recover --force-new-cluster` goes on with what is left, `raftkv snapshot restore` with a backup.';

const NODE_LIST_MISMATCH_REMEDY =
  'List all nodes of the cluster in the configuration file, on each node the same, and start this node again. The first ' +
  'nodes of a new cluster start without --join.';

const LOG_MISMATCH_REMEDY =
  'Start all voters. If the others serve, a majority has another log than this node: restart it, because its disk may still hold the ' +
  'right one. If it then says the same again, check its memory and disk, move its data directory away, for analysis, and start it: ' +
  'the others fill it. If the others do not serve, keep this data directory: it may be right. See "Replicas that differ" in ' +
  'docs/operations.md.';

/** A node of another history that still runs asks for a link every second. After this long without, it is gone. */
const FOREIGN_PEER_TTL_MS = 10_000;

/** Reports what keeps the cluster from serving, and warnings about this node: in the log, and to those who ask. */
export class HealthReporter extends Component {
  readonly #bootstrap: Bootstrap;
  readonly #connectedPeers: ConnectedPeers;
  /** Which other nodes belong to another history, with the text that names both, and when they showed it last. */
  readonly #foreignPeers = new Map<NodeId, { readonly text: string; readonly atMs: number }>();
  /** By remedy: the problem that was logged last. */
  readonly #lastLoggedByRemedy = new Map<string, string>();

  constructor(parts: Parts, loop: Loop, bootstrap: Bootstrap, connectedPeers: ConnectedPeers) {
    super(parts, loop);
    this.#bootstrap = bootstrap;
    this.#connectedPeers = connectedPeers;
  }

  recordForeignPeer(peer: NodeId, text: string): void {
    this.#foreignPeers.set(peer, { text, atMs: this.parts.clock.monotonicMs() });
  }

  override linkUp(peer: NodeId): void {
    this.#foreignPeers.delete(peer);
  }

  /** Why the cluster can't serve, or take writes; empty if it can. */
  get problem(): string {
    const { nodeListConflict, waitingFor } = this.#bootstrap;
    const [foreign] = this.#foreignPeers.values();
    const isolationReason =
      nodeListConflict === '' ? foreign?.text || waitingFor : `${nodeListConflict}. ${NODE_LIST_MISMATCH_REMEDY}`;
    const problem = describeHealthProblem(this.core, this.#connectedPeers.nodesWithDataLoss(), isolationReason);
    return problem || (this.core.leader === NO_NODE && this.#addressMismatch) || this.#logDifference;
  }

  /** Where the log differs from a leader's, as the core has found; empty if it does not. */
  get #logDifference(): string {
    const { id, difference } = this.core;
    if (difference === null) return '';
    const { leader, index } = difference;
    return `the log of node ${id} differs before entry ${index} from that of node ${leader}; if the others serve, node ${id} is wrong`;
  }

  /** This node has moved, and the cluster was not told: nodes with a higher id dial it where it was. */
  get #addressMismatch(): string {
    return describeAddressMismatch(this.core, this.parts.initial);
  }

  override onTimer(nowMs: number): void {
    // A member of another history is reported until it has a link, however long it is silent.
    for (const [peer, { atMs }] of this.#foreignPeers) {
      const isGone = nowMs - atMs > FOREIGN_PEER_TTL_MS && !isMember(this.core.configurations.current, peer);
      if (isGone) this.#foreignPeers.delete(peer);
    }
    this.report();
  }

  /** Logs the problems that are new. */
  report(): void {
    const core = this.core;
    const lost = core.leader === NO_NODE ? describeLostQuorum(core, this.#connectedPeers.nodesWithDataLoss()) : '';
    this.#logOnce('error', { code: 'QUORUM_LOST', remedy: QUORUM_LOST_REMEDY }, lost);
    this.#logOnce(
      'error',
      { code: 'CONFIG_INVALID', remedy: NODE_LIST_MISMATCH_REMEDY },
      this.#bootstrap.nodeListConflict,
    );
    // Each new link shows the difference again, so it is not forgotten in between.
    const difference = this.#logDifference;
    if (difference !== '') this.#logOnce('error', { code: 'DIVERGED', remedy: LOG_MISMATCH_REMEDY }, difference);
    this.#logOnce('warn', { remedy: `raftkv member update ${core.id}` }, this.#addressMismatch);
  }

  /** Logs a problem once for as long as it stays the same; an empty text is none. */
  #logOnce(level: 'error' | 'warn', fields: { readonly code?: string; readonly remedy: string }, text: string): void {
    const isNew = text !== '' && text !== this.#lastLoggedByRemedy.get(fields.remedy);
    this.#lastLoggedByRemedy.set(fields.remedy, text);
    if (isNew) this.parts.logger[level](fields, text);
  }
}

/**
 * Why the cluster, as this node sees it, can't serve or can't take writes; empty if it can. `lost` are the nodes
 * that say of themselves that they have lost data and have no vote; `standsApart` says why this node takes no part in a
 * cluster, if it takes none.
 */
export function describeHealthProblem(core: CoreView, lost: ReadonlySet<NodeId>, isolationReason: string): string {
  if (core.diskFull || core.clusterFull) return describeFullDisk(core);
  if (isolationReason !== '') return isolationReason;
  return core.leader === NO_NODE ? describeLostQuorum(core, lost) : '';
}

/** Says also whether writes are refused: the full disk of one node alone stops none. */
function describeFullDisk({ id, diskFull, clusterFull, leader }: CoreView): string {
  const ownDisk = diskFull ? `the disk of node ${id} is full: its log cannot grow until space is freed` : '';
  const refusal = 'no quorum of nodes has free disk space: writes are refused, reads are served';
  if (clusterFull) return ownDisk === '' ? refusal : `${ownDisk}; ${refusal}`;
  return leader === NO_NODE ? ownDisk : `${ownDisk}; the cluster accepts writes`;
}

/** Names the nodes that have lost data if the intact directories are no quorum; else empty. */
export function describeLostQuorum(core: CoreView, lost: ReadonlySet<NodeId>): string {
  const { voters, votersOutgoing } = core.configurations.current;
  for (const group of [voters, votersOutgoing]) {
    const lostVoters = group.filter((id) => lost.has(id));
    if (group.length === 0 || (group.length - lostVoters.length) * 2 > group.length) continue;
    return (
      `${listed(lostVoters)} lost data, so no majority of intact directories is left among ${listed(group)}: ` +
      'the cluster stops rather than lose what it acknowledged'
    );
  }
  return '';
}

/** Says where the members take this node to be, if its own configuration file says something else; else empty. */
export function describeAddressMismatch({ id, configurations }: CoreView, { nodes }: InitialCluster): string {
  const own = nodes.find((node) => node.id === id)?.address;
  const known = detailOf(configurations.current, id)?.address ?? null;
  if (own === undefined || known === null || formatAddress(own) === formatAddress(known)) return '';
  return (
    `the members know node ${id} at ${formatAddress(known)}, but its configuration file says ${formatAddress(own)}; ` +
    `to tell them: raftkv member update ${id}`
  );
}

function formatAddress({ host, clientPort, peerPort, adminPort }: NodeAddress): string {
  return `${host} (ports ${clientPort}, ${peerPort}, ${adminPort})`;
}

/** The change of members that is under way, in words; empty if there is none. */
export function memberChangeOf({ voters, votersOutgoing, learners, details }: Configuration): string {
  if (votersOutgoing.length > 0) return `the voters change from ${listed(votersOutgoing)} to ${listed(voters)}`;
  const joining = details.filter(({ id, joins }) => joins && learners.includes(id));
  return joining
    .map(
      ({ id, replaces }) =>
        `node ${id} receives all data, then it ${replaces === 0 ? 'votes' : `replaces node ${replaces}`}`,
    )
    .join('; ');
}

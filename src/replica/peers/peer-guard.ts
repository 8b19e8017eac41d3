import { RaftkvError } from '../../base/errors.ts';
import { validateBatch } from '../../kv/operations/batch-validation.ts';
import { comesFromLeader } from '../../raft/messages.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import {
  type Append,
  type Configuration,
  type Entry,
  type Message,
  NO_NODE,
  type NodeId,
} from '../../raft/state/types.ts';
import { areDifferentClusters } from '../../transport/handshake.ts';
import type { ReplicaContext } from '../context.ts';
import { invalidMessageError, type PeerMessage, type Proposal } from './messages.ts';
import { decodeMessage } from './wire.ts';

/**
 * Validates incoming peer frames. A frame that passes cannot violate this node's invariants or write anything to disk
 * that a later startup could not read. Any other frame throws MESSAGE_INVALID, which only closes its connection.
 *
 *   frame ─▶ format and ranges (wire.ts) ─▶ entry payloads ─▶ consistency with local state ─▶ core or component
 *
 * These checks protect against bugs and accidents. Without TLS, anyone who can reach the peer port can impersonate a
 * peer, and can then write and vote (docs/guides/security.md).
 */

/** Maximum size of a log entry, matching the WAL's limit (`WalLimits.walEntryBytesMax`). */
export const ENTRY_BYTES_MAX = 16 * 1024 * 1024;

/**
 * How far a peer's term or log may be ahead of this node's: over a year's worth of elections at one per tick, or of
 * entries at 500,000 per second. This keeps a single frame from pushing the cluster to `COUNTER_VALUE_MAX`, where it
 * could no longer advance.
 */
const TERMS_AHEAD_MAX = 2 ** 32;
const ENTRIES_AHEAD_MAX = 2 ** 44;
/**
 * Maximum ReadIndex requests from one follower pending at the leader. A correct follower sends a new request only after
 * the previous one has been answered or has timed out.
 */
const PENDING_READS_MAX = 1024;

export class PeerGuard {
  readonly #context: ReplicaContext;
  readonly #core: CoreView;

  constructor(context: ReplicaContext, core: CoreView) {
    this.#context = context;
    this.#core = core;
  }

  /**
   * Decodes and validates a frame from peer `from`. @throws RaftkvError MESSAGE_INVALID if the frame must be rejected
   */
  decode(from: NodeId, frame: Buffer): PeerMessage {
    const message = decodeMessage(frame, from, this.#core.id);
    switch (message.kind) {
      case 'proposal':
        checkProposal(from, message);
        break;
      case 'membersNews':
        this.#checkClusterId(from, message.configuration);
        break;
      case 'accessReport':
      case 'accessAgreement':
        // Reference nodes of a term that no leader reaches could never be replaced.
        if (message.reference.term > this.#core.term + TERMS_AHEAD_MAX)
          throw invalidMessageError(from, `names reference nodes of term ${message.reference.term}`);
        break;
      case 'lifecycle':
      case 'stateDigest':
      case 'sampleRequest':
      case 'sampleReply':
      case 'latencyProbe':
      case 'latencyReply':
      case 'lock':
        break;
      default:
        this.#checkMessage(message);
    }
    return message;
  }

  #checkMessage(message: Message): void {
    const core = this.#core;
    if (message.kind === 'append') this.#checkPayloads(message);
    if (message.term > core.term + TERMS_AHEAD_MAX)
      throw invalidMessageError(
        message.from,
        `is of term ${message.term}, ${message.term - core.term} ahead of this node`,
      );
    // The core rejects messages from older terms regardless of their contents.
    if (message.term < core.term) return;
    if (comesFromLeader(message)) this.#checkLeader(message);
    switch (message.kind) {
      case 'append':
        this.#checkTermOrder(message);
        break;
      case 'snapshotOffer':
        if (message.snapshotTerm > message.term)
          throw invalidMessageError(message.from, 'offers a snapshot from a later term');
        if (message.snapshotIndex > core.log.lastIndex + ENTRIES_AHEAD_MAX)
          throw invalidMessageError(message.from, `offers a snapshot of ${message.snapshotIndex} entries`);
        break;
      case 'appendReply':
        // A leader never truncates its log, so the sender must be wrong. Accepting this would commit nonexistent
        // entries.
        if (core.leading !== null && message.success && message.index > core.log.lastIndex)
          throw invalidMessageError(
            message.from,
            `acknowledges entry ${message.index} of a log that ends at ${core.log.lastIndex}`,
          );
        break;
      case 'heartbeatReply':
        // Accepting this would confirm reads for heartbeat rounds that no follower has acknowledged.
        if (core.leading !== null && message.round > core.round)
          throw invalidMessageError(message.from, `answers round ${message.round}, but the newest is ${core.round}`);
        break;
      case 'readIndex':
        if (countPendingReads(core, message.from) >= PENDING_READS_MAX)
          throw invalidMessageError(
            message.from,
            `requests a read while ${PENDING_READS_MAX} of its reads are pending`,
          );
        break;
      default:
    }
  }

  #checkPayloads({ from, entries }: Append): void {
    for (const entry of entries) {
      const configuration = checkEntry(entry);
      if (configuration !== null) this.#checkClusterId(from, configuration);
    }
  }

  #checkClusterId(from: NodeId, { clusterId }: Configuration): void {
    if (areDifferentClusters(clusterId, this.#context.meta.clusterId))
      throw invalidMessageError(from, `has a configuration from a different cluster, ${clusterId}`);
  }

  /**
   * Rejects a second leader in the same term. If two nodes claim leadership, at least one is faulty or forged, and this
   * node cannot tell which, so it keeps following the first. At most one of the two can then have a majority and
   * commit.
   */
  #checkLeader({ from, term }: Message): void {
    const { leader } = this.#core;
    if (term === this.#core.term && leader !== NO_NODE && leader !== from)
      throw invalidMessageError(from, `claims to lead in term ${term}, in which node ${leader} leads`);
  }

  /**
   * Checks that terms never decrease along the log. `wire.ts` checks this within a message. This method covers an
   * append that starts inside the committed prefix, where the core does not compare `prevTerm`.
   */
  #checkTermOrder({ from, prevIndex, entries }: Append): void {
    const { log } = this.#core;
    if (prevIndex > log.commitIndex) return;
    const next = entries[log.commitIndex - prevIndex];
    if (next !== undefined && next.term < log.termAt(log.commitIndex))
      throw invalidMessageError(from, `has entry ${next.index} of term ${next.term} after one of a later term`);
  }
}

function countPendingReads({ leading }: CoreView, reader: NodeId): number {
  const reads = leading?.reads ?? [];
  // Each follower rarely has more than one pending read, so skip counting until the total reaches the limit.
  return reads.length < PENDING_READS_MAX ? 0 : reads.filter(({ from }) => from === reader).length;
}

/**
 * Validates an entry's payload before it is appended. `wire.ts` has already checked its index and term.
 *
 * @returns the decoded configuration for a configuration entry, otherwise null
 * @throws RaftkvError MESSAGE_INVALID if a replica could not apply the entry
 */
function checkEntry({ kind, index, bytes }: Entry): Configuration | null {
  if (bytes.length > ENTRY_BYTES_MAX)
    throw new RaftkvError('MESSAGE_INVALID', `log entry ${index} has ${bytes.length} bytes`);
  if (kind === 'data') validateBatch(bytes, ENTRY_HEADER_BYTES);
  return kind === 'configuration' ? decodeConfiguration(bytes, ENTRY_HEADER_BYTES) : null;
}

/** @throws RaftkvError MESSAGE_INVALID if the proposal is not a valid batch or names a proposer other than `from` */
export function checkProposal(from: NodeId, { bytes }: Proposal): void {
  if (bytes.length > ENTRY_BYTES_MAX) throw invalidMessageError(from, `proposes a batch of ${bytes.length} bytes`);
  const { proposer } = validateBatch(bytes, ENTRY_HEADER_BYTES);
  if (proposer !== from) throw invalidMessageError(from, `proposes a batch of node ${proposer}`);
}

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
import type { Parts } from '../parts.ts';
import { invalidMessageError, type PeerMessage, type Proposal } from './messages.ts';
import { decodeMessage } from './wire.ts';

/**
 * Decides which frames of peers this node takes. A frame that passes can break no invariant of this node and leaves
 * nothing on its disk that a later start could not read. Any other frame throws MESSAGE_INVALID, which closes its link
 * and nothing else.
 *
 *   frame ─▶ wire.ts: shape and absolute ranges ─▶ payloads of entries ─▶ what this node knows ─▶ core, or another part
 *
 * These checks are against faults and accidents. Without TLS, a program that can reach the peer port can pass for a
 * peer, and is believed: it can write, and vote (docs/security.md).
 */

/** The longest entry: the longest that the log file takes (`WalLimits.walEntryBytesMax`). */
export const ENTRY_BYTES_MAX = 16 * 1024 * 1024;

/**
 * How far a peer may be ahead: more than a year of elections, at one each tick, or of entries, at half a million a
 * second. So no single frame takes a cluster to `COUNT_MAX`, where nothing could follow.
 */
const TERMS_AHEAD_MAX = 2 ** 32;
const ENTRIES_AHEAD_MAX = 2 ** 44;
/**
 * Reads of one follower that wait at the leader. A follower asks for its next read once the last one is answered or
 * overdue.
 */
const PENDING_READS_MAX = 1024;

export class PeerGuard {
  readonly #parts: Parts;
  readonly #core: CoreView;

  constructor(parts: Parts, core: CoreView) {
    this.#parts = parts;
    this.#core = core;
  }

  /** Decodes a frame that `from` has sent. @throws RaftkvError MESSAGE_INVALID if this node must not take it. */
  decode(from: NodeId, frame: Buffer): PeerMessage {
    const message = decodeMessage(frame, from, this.#core.id);
    switch (message.kind) {
      case 'proposal':
        checkProposal(from, message);
        break;
      case 'membersNews':
        this.#checkClusterId(from, message.configuration);
        break;
      case 'lifecycle':
      case 'stateDigest':
      case 'sampleRequest':
      case 'sampleReply':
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
    // The core refuses a message of an older term by itself, whatever it says.
    if (message.term < core.term) return;
    if (comesFromLeader(message)) this.#checkLeader(message);
    switch (message.kind) {
      case 'append':
        this.#checkTermOrder(message);
        break;
      case 'snapshotOffer':
        if (message.snapshotTerm > message.term)
          throw invalidMessageError(message.from, 'offers a snapshot of a later term');
        if (message.snapshotIndex > core.log.lastIndex + ENTRIES_AHEAD_MAX)
          throw invalidMessageError(message.from, `offers a snapshot of ${message.snapshotIndex} entries`);
        break;
      case 'appendReply':
        // This leader only appends, so it is the sender that is wrong. Taken, it would commit entries that don't exist.
        if (core.leading !== null && message.success && message.index > core.log.lastIndex)
          throw invalidMessageError(
            message.from,
            `acknowledges entry ${message.index} of a log that ends at ${core.log.lastIndex}`,
          );
        break;
      case 'heartbeatReply':
        // Taken, it would confirm reads of rounds that no follower has answered.
        if (core.leading !== null && message.round > core.round)
          throw invalidMessageError(message.from, `answers round ${message.round}, but the newest is ${core.round}`);
        break;
      case 'readIndex':
        if (countPendingReads(core, message.from) >= PENDING_READS_MAX)
          throw invalidMessageError(message.from, `asks for a read while ${PENDING_READS_MAX} of its reads wait`);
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
    if (areDifferentClusters(clusterId, this.#parts.meta.clusterId))
      throw invalidMessageError(from, `has a configuration of another history, ${clusterId}`);
  }

  /**
   * A term has one leader. If two nodes claim to lead, at least one of them is broken or forged, and this node can't
   * know which. It stays with the first. So of two leaders at most one is followed by a majority, and only that one
   * commits.
   */
  #checkLeader({ from, term }: Message): void {
    const { leader } = this.#core;
    if (term === this.#core.term && leader !== NO_NODE && leader !== from)
      throw invalidMessageError(from, `claims to lead in term ${term}, in which node ${leader} leads`);
  }

  /**
   * Terms never fall along a log. Within the message `wire.ts` has checked that. Where the message begins in the
   * committed part of this log, the core does not compare the term before it.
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
  // Seldom more than one read of each follower waits, so they are not counted one by one.
  return reads.length < PENDING_READS_MAX ? 0 : reads.filter(({ from }) => from === reader).length;
}

/**
 * Checks what an entry contains before the log takes it. `wire.ts` has checked its place and term.
 * @returns what a configuration entry says; null for any other
 * @throws RaftkvError MESSAGE_INVALID if a replica could not apply the entry
 */
function checkEntry({ kind, index, bytes }: Entry): Configuration | null {
  if (bytes.length > ENTRY_BYTES_MAX)
    throw new RaftkvError('MESSAGE_INVALID', `log entry ${index} has ${bytes.length} bytes`);
  if (kind === 'data') validateBatch(bytes, ENTRY_HEADER_BYTES);
  return kind === 'configuration' ? decodeConfiguration(bytes, ENTRY_HEADER_BYTES) : null;
}

/** @throws RaftkvError MESSAGE_INVALID if what `from` proposes is no batch, or not its own. */
export function checkProposal(from: NodeId, { bytes }: Proposal): void {
  if (bytes.length > ENTRY_BYTES_MAX) throw invalidMessageError(from, `proposes a batch of ${bytes.length} bytes`);
  const { proposer } = validateBatch(bytes, ENTRY_HEADER_BYTES);
  if (proposer !== from) throw invalidMessageError(from, `proposes a batch of node ${proposer}`);
}

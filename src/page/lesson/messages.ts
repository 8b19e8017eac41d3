import type { Entry, Message } from '../../raft/state/types.ts';
import { describeMessage, describePayload, describePosition, describeRejection } from '../../scenario/describe.ts';

/** Labels messages for display, with the paper's names where it has them. */

export interface LabeledMessage {
  readonly from: number;
  readonly to: number;
  readonly term: number;
  /** For the list beside the receiver's log. */
  readonly label: string;
  /** For the network diagram, where it moves; empty for a message that is drawn as a dot. */
  readonly shortLabel: string;
  /** In transcript notation, with every field. */
  readonly text: string;
  /** `text`, preceded by the fields under the paper's names if the paper has this message. */
  readonly tooltip: string;
  /** The argument that selects this message in the `deliver` and `drop` commands. */
  readonly name: string;
}

/** @param wire the messages in flight, among which `name` tells this one apart */
export function labelMessage(message: Message, wire: readonly Message[]): LabeledMessage {
  const { from, to, term, kind } = message;
  const same = wire.filter((other) => other.from === from && other.to === to && other.kind === kind);
  const name = `${from}->${to} ${kind}${same.length > 1 ? ` ${same.indexOf(message) + 1}` : ''}`;
  const [label, shortLabel] = labelsOf(message);
  const text = describeMessage(message);
  const fields = describePaperFields(message);
  return { from, to, term, label, shortLabel, text, tooltip: fields === null ? text : `${fields}\n${text}`, name };
}

function describePaperFields(message: Message): string | null {
  const term = `term ${message.term}`;
  if (message.kind === 'vote')
    return `RequestVote: ${term}, lastLogIndex ${message.lastIndex}, lastLogTerm ${message.lastTerm}`;
  if (message.kind === 'voteReply') return `RequestVote response: ${term}, voteGranted ${message.granted}`;
  if (message.kind === 'append') {
    const previous = `prevLogIndex ${message.prevIndex}, prevLogTerm ${message.prevTerm}`;
    const entries = `entries [${formatEntryRange(message.entries)}]`;
    return `AppendEntries: ${term}, ${previous}, ${entries}, leaderCommit ${message.commitIndex}`;
  }
  if (message.kind === 'appendReply') return `AppendEntries response: ${term}, success ${message.success}`;
  if (message.kind !== 'snapshotOffer') return null;
  return `InstallSnapshot: ${term}, lastIncludedIndex ${message.snapshotIndex}, lastIncludedTerm ${message.snapshotTerm}`;
}

function labelsOf(message: Message): readonly [label: string, shortLabel: string] {
  switch (message.kind) {
    case 'preVote':
      return [`pre-vote request term ${message.term}, last ${message.lastIndex}@${message.lastTerm}`, 'pre-vote?'];
    case 'vote':
      return [`RequestVote term ${message.term}, last ${message.lastIndex}@${message.lastTerm}`, 'vote?'];
    case 'preVoteReply':
    case 'voteReply': {
      const answer = message.granted ? 'yes' : 'no';
      return [`${message.kind === 'voteReply' ? 'vote' : 'pre-vote'}: ${answer}, term ${message.term}`, answer];
    }
    case 'append': {
      const { entries, prevIndex, prevTerm } = message;
      const previous = describePosition(prevIndex, prevTerm);
      if (entries.length === 0) return [`empty append after ${previous}`, 'empty'];
      const label = `append ${formatEntryRange(entries)} after ${previous}`;
      const [only] = entries.length === 1 ? entries : [];
      return [
        label,
        (only?.kind === 'data' && [...describePayload(only)].slice(0, PAYLOAD_CHARS_MAX).join('')) || 'append',
      ];
    }
    case 'appendReply':
      if (message.success) return [`accept ${message.index}`, 'ok'];
      return [describeRejection(message), 'no'];
    case 'commit':
      return [`leaderCommit is ${message.commitIndex}`, ''];
    case 'heartbeat':
      return [`heartbeat round ${message.round}`, ''];
    case 'heartbeatReply':
      return [`heartbeat round ${message.round}: ack`, ''];
    case 'snapshotOffer':
      return [`InstallSnapshot ${message.snapshotIndex}@${message.snapshotTerm}`, 'snapshot'];
    case 'readIndex':
      return ['read index?', 'read?'];
    case 'readIndexReply':
      return message.index < 0 ? ['read rejected', 'no'] : [`read at ${message.index}`, 'read'];
    case 'timeoutNow':
      return ['campaign now', 'campaign'];
    case 'recovering':
      return ['recovering', 'recovering'];
  }
}

/** A longer label would cover the nodes at both ends of a link. */
const PAYLOAD_CHARS_MAX = 8;

export function formatEntryRange(entries: readonly Entry[]): string {
  const [first, last] = [entries[0], entries.at(-1)];
  if (first === undefined || last === undefined) return '';
  return first === last ? `${first.index}@${first.term}` : `${first.index}@${first.term} … ${last.index}@${last.term}`;
}

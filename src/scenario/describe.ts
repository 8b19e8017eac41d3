import { DIRECTORY_UNKNOWN, decodeConfiguration, isJoint } from '../raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, readClusterLevel } from '../raft/state/entry.ts';
import type { AppendReply, Configuration, Entry, Input, MemberChange, Message, NodeId } from '../raft/state/types.ts';

/** Formats messages, entries and inputs for transcripts and traces. `5@2` means the entry at index 5, from term 2. */
export function describeMessage(message: Message): string {
  const { from, to, kind, term } = message;
  return `${from}->${to} ${kind} term ${term}${details(message)}`;
}

function details(message: Message): string {
  switch (message.kind) {
    case 'preVote':
      return `, log ends at ${message.lastIndex}@${message.lastTerm}`;
    case 'vote':
      return `, log ends at ${message.lastIndex}@${message.lastTerm}${message.transfer ? ', leadership transfer' : ''}`;
    case 'preVoteReply':
    case 'voteReply':
      return `${message.granted ? ', granted' : ', rejected'}${describeSender(message)}`;
    case 'append':
      return `, after ${describePosition(message.prevIndex, message.prevTerm)} [${describeEntries(message.entries)}] commit ${message.commitIndex}`;
    case 'appendReply':
      if (message.success) return `, accept ${message.index}${describeSender(message)}`;
      return `, ${describeRejection(message)}${describeSender(message)}`;
    case 'heartbeat':
      return `, round ${message.round} commit ${message.commitIndex}`;
    case 'heartbeatReply':
      return `, round ${message.round}${describeSender(message)}`;
    case 'commit':
      return `, commit ${message.commitIndex} if ${describePosition(message.index, message.indexTerm)} matches`;
    case 'timeoutNow':
      return '';
    case 'snapshotOffer':
      return `, of ${message.snapshotIndex}@${message.snapshotTerm}`;
    case 'readIndex':
      return `, read #${message.id}${describeSender(message)}`;
    case 'recovering':
      return `, ${describeDirectory(message.from, message.directoryId)}`;
    case 'readIndexReply':
      return message.index < 0 ? `, read #${message.id} rejected` : `, read #${message.id} at ${message.index}`;
  }
}

/** A hint with this term rules out no entry, so it amounts to no hint. */
export const NO_HINT_TERM = Number.POSITIVE_INFINITY;

export function describeRejection({ index, hintIndex, hintTerm }: AppendReply): string {
  return `reject ${index}${hintTerm === NO_HINT_TERM ? '' : `, hint ${hintIndex}@${hintTerm}`}`;
}

/** Modified code can refer to an entry that it does not have, whose term is then -1. */
export const describePosition = (index: number, term: number): string => `${index}@${term < 0 ? '?' : term}`;

/** Names a data directory by its node and a letter, such as 3B. Every founding member starts with the letter A. */
export function nameDirectory(node: NodeId, directoryId: number): string {
  return `${node}${'ABCDEFGHIJKLMNOPQRSTUVWXYZ'[directoryId] ?? `#${directoryId}`}`;
}

export function describeDirectory(node: NodeId, directoryId: number): string {
  return `directory ${nameDirectory(node, directoryId)}`;
}

function describeSender(message: Extract<Message, { readonly cannotVote: boolean }>): string {
  const directoryId = message.directoryId === 0 ? '' : `, ${describeDirectory(message.from, message.directoryId)}`;
  const diskFull = 'diskFull' in message && message.diskFull ? ', disk full' : '';
  return `${directoryId}${message.cannotVote ? ', ineligible' : ''}${diskFull}`;
}

/** Formats a configuration: its voters (the old and the new ones if it is joint), learners and directory ids. */
export function describeConfiguration(configuration: Configuration): string {
  const { voters, votersOutgoing, learners, learnersNext, details } = configuration;
  const parts = isJoint(configuration)
    ? [`old voters ${votersOutgoing.join(' ')}`, `new voters ${voters.join(' ')}`]
    : [`voters ${voters.join(' ')}`];
  if (learners.length > 0) parts.push(`learners ${learners.join(' ')}`);
  if (learnersNext.length > 0) parts.push(`future learners ${learnersNext.join(' ')}`);
  for (const { id, directoryId } of details)
    if (directoryId !== 0 && directoryId !== DIRECTORY_UNKNOWN)
      parts.push(`${id} has ${describeDirectory(id, directoryId)}`);
  return parts.join(', ');
}

export function describeEntry(entry: Entry): string {
  return `${entry.index}@${entry.term} ${describePayload(entry)}`.trimEnd();
}

export function describeEntries(entries: readonly Entry[]): string {
  return entries.map(describeEntry).join(', ');
}

export interface EntryContent {
  readonly kind: Entry['kind'];
  readonly payload: string;
}

export const contentOf = (entry: Entry): EntryContent => ({ kind: entry.kind, payload: describePayload(entry) });

/** A data entry's payload, which is text in scenarios, or a description of any other kind of entry. */
export function describePayload(entry: Entry): string {
  switch (entry.kind) {
    case 'data':
      return entry.bytes.toString('utf8', ENTRY_HEADER_BYTES);
    case 'noop':
      return entry.kind;
    case 'level':
      return `level ${readClusterLevel(entry)}`;
    case 'configuration':
      return `(${describeConfiguration(decodeConfiguration(entry.bytes, ENTRY_HEADER_BYTES))})`;
  }
}

export function describeInput(node: NodeId, input: Input): string {
  switch (input.kind) {
    case 'receive':
      return `receive ${describeMessage(input.message)}`;
    case 'propose':
      return `propose ${input.batches.map((bytes) => bytes.toString('utf8', ENTRY_HEADER_BYTES)).join(', ')}`;
    case 'raiseLevel':
      return `raiseLevel to ${input.level}`;
    case 'read':
      return `starts read #${input.id}`;
    case 'persisted':
      return `persisted ${describePersisted(input)}`;
    case 'applied':
      return `applied ${input.index}`;
    case 'readBack':
      return `readBack for ${input.peer}: ${describeEntries(input.entries)}`;
    case 'linkLost':
      return `linkLost ${input.peer}`;
    case 'linkUp':
      return `linkUp ${input.peer}`;
    case 'transferLeadership':
      return `transferLeadership to ${input.to === 0 ? 'the most up-to-date voter' : input.to}`;
    case 'snapshotStored':
      return `snapshotStored ${input.index}@${input.term}`;
    case 'compact':
      return `compact ${input.index}`;
    case 'snapshotReceived':
      return `snapshotReceived ${input.index}@${input.term}`;
    case 'snapshotStalled':
      return `snapshotStalled ${input.peer}`;
    case 'changeMembers':
      return `changeMembers: ${describeChange(input.change)}`;
    case 'begin':
      return `bootstrap with voters ${input.first.voters.join(' ')}`;
    case 'lifecycle':
      return `lifecycle ${input.lifecycle}${input.directoryId === 0 ? '' : `, ${describeDirectory(node, input.directoryId)}`}`;
    case 'diskFull':
      return input.full ? 'diskFull' : 'diskFull cleared';
    case 'tick':
      return 'tick';
  }
}

function describePersisted({ index, term, hardState }: Extract<Input, { readonly kind: 'persisted' }>): string {
  const parts = [
    ...(index === 0 ? [] : [`${index}@${term}`]),
    ...(hardState === null ? [] : [`term ${hardState.term}`]),
  ];
  return parts.join(' and ');
}

function describeChange(change: MemberChange): string {
  const place = change.op === 'add' && change.replaces !== 0 ? ` in place of ${change.replaces}` : '';
  return `${change.op} ${change.id}${place}${change.op === 'add' && change.joins ? ', to become a voter' : ''}`;
}

import { isIneligible } from '../../raft/eligibility.ts';
import { isJoint, NO_DIRECTORY } from '../../raft/state/configuration.ts';
import {
  type Append,
  type AppendReply,
  type Entry,
  type Message,
  NO_NODE,
  type NodeId,
  type PreVote,
  type Vote,
} from '../../raft/state/types.ts';
import type { CoreCluster } from '../../scenario/core-cluster.ts';
import { describeConfiguration, describePayload, describePosition } from '../../scenario/describe.ts';
import type { CoreStep, Transcript } from '../../scenario/transcript.ts';
import { findTruncationIndex } from '../../scenario/truncation.ts';
import type { RuleId } from './rules.ts';

/** Says what a step of the core did, in the paper's terms, and which rule made it do so. */

export interface ClusterEvent {
  /** The subject of `text`; NO_NODE if `text` is a whole sentence. */
  readonly node: NodeId;
  /** In the past tense, so that it also fits several nodes that did the same. */
  readonly text: string;
  readonly rule: RuleId | null;
  /** Whether it happens so often that it would bury the other events of a running cluster. */
  readonly isRoutine: boolean;
}

type Finding = readonly [text: string, rule: RuleId | null, frequency?: 'routine'];

export function eventsOfStep(step: CoreStep, { cluster, clock }: Transcript): ClusterEvent[] {
  const findings = [
    ...findRoleChange(step, cluster.skipsPreVote),
    ...findResponseToInput(step),
    ...(clock.nowMs > 0 ? findTimerReset(step, cluster.skipsPreVote) : []),
    ...findCommit(step, cluster),
    ...findClientResponses(step, cluster),
    ...findOtherEffects(step),
  ];
  const events = findings.map(([text, rule, frequency]): ClusterEvent => {
    return { node: step.core.id, text, rule, isRoutine: frequency === 'routine' };
  });
  const { input } = step;
  const isReply = input.kind === 'receive' && input.message.kind === 'appendReply';
  return isReply ? [...eventsOfAppendReply(step, input.message), ...events] : events;
}

function findRoleChange({ core, before, input, effects }: CoreStep, skipsPreVote: boolean): Finding[] {
  const { role, term, leader } = core;
  if (effects.sendNow.some(({ kind }) => kind === 'preVote'))
    return skipsPreVote ? [] : [['timed out and asked for pre-votes', 'pre-vote']];
  if (role === before.role && term === before.term) return [];
  const kind = input.kind === 'receive' ? input.message.kind : input.kind;
  if (role === 'candidate') {
    if (kind === 'timeoutNow') return [[`became candidate in term ${term} at the leader's request`, 'transfer']];
    return [[`${skipsPreVote ? 'timed out' : 'won the pre-vote'} and became candidate in term ${term}`, 'timeout']];
  }
  if (role === 'leader') {
    const voters = [...core.votes].flatMap(([id, directoryId]) => (directoryId === NO_DIRECTORY ? [] : [id]));
    return [[`won term ${term} with the votes of ${listIds(voters)}`, 'win']];
  }
  if (term > before.term) {
    if (before.role === 'follower') return [[`adopted term ${term}`, 'higher-term', 'routine']];
    return [[`saw term ${term} and stepped down to follower`, 'higher-term']];
  }
  if (before.role === 'leader')
    return [kind === 'tick' ? ['heard from no majority and stepped down', 'check-quorum'] : ['stepped down', null]];
  if (leader !== NO_NODE) return [[`accepted node ${leader} as leader`, 'follow-leader']];
  if (before.role === 'preCandidate') return [['abandoned the pre-vote', 'pre-vote']];
  return [[`could no longer win term ${term} and gave up`, 'win']];
}

function findResponseToInput(step: CoreStep): Finding[] {
  const { core, input, effects } = step;
  switch (input.kind) {
    case 'receive':
      return findResponseToMessage(step, input.message);
    case 'propose':
      if (effects.proposalRefused) return [['refused a write', 'client-command']];
      return [[`appended ${nameEntries(effects.append)} for a client`, 'client-command']];
    case 'read':
      return [[`received read #${input.id}`, core.role === 'leader' ? 'read' : 'follower-read']];
    case 'persisted':
      if (step.completesInstall) return [['recorded the installed snapshot on disk', 'install-snapshot', 'routine']];
      if (input.index > 0) return [[`wrote entry ${input.index} to disk`, 'persist', 'routine']];
      return [[`wrote the term${input.hardState?.vote === NO_NODE ? '' : ' and vote'} to disk`, 'persist', 'routine']];
    case 'snapshotStored':
      return [[`took a snapshot up to entry ${input.index}`, 'snapshot']];
    case 'changeMembers':
      return effects.changeRefused === null ? [] : [[`refused the change: ${effects.changeRefused.text}`, null]];
    default:
      return [];
  }
}

function findResponseToMessage(step: CoreStep, message: Message): Finding[] {
  if (message.kind === 'vote' || message.kind === 'preVote') return [findVote(step, message)];
  if (message.kind !== 'append' && message.kind !== 'heartbeat') return [];
  if (message.term < step.core.term) return [[`rejected the leader of old term ${message.term}`, 'stale-term']];
  if (message.kind === 'append') return findAppend(step, message);
  return [['got a heartbeat and restarted the election timer', 'heartbeat', 'routine']];
}

function findVote({ core, effects }: CoreStep, request: Vote | PreVote): Finding {
  const { kind, from, term, lastIndex, lastTerm } = request;
  const reply = [...effects.sendNow, ...effects.sendAfterPersist].find((message) => 'granted' in message);
  if (reply === undefined) return [`ignored candidate ${from}, because a leader is active`, 'stickiness'];
  if (reply.granted)
    return kind === 'vote'
      ? [`voted for node ${from} in term ${term}`, 'vote-once']
      : [`granted node ${from} a pre-vote`, 'pre-vote', 'routine'];
  const rejected = kind === 'vote' ? `rejected candidate ${from}` : `refused a pre-vote to node ${from}`;
  if (isIneligible(core)) return [`${rejected}, having lost a disk`, 'eligibility'];
  if (term < core.term) return [`${rejected}, whose term is old`, 'stale-term'];
  if (term === core.term && core.vote !== NO_NODE && core.vote !== from)
    return [`${rejected}, having already voted in term ${term}`, 'vote-once'];
  if (!core.log.isUpToDate(lastIndex, lastTerm)) return [`${rejected}, whose log is behind`, 'up-to-date'];
  return [`${rejected}, because a leader is active`, kind === 'vote' ? 'vote-once' : 'pre-vote'];
}

/** Without PreVote, this difference from the paper can delay an election, so the reader is told when it applies. */
function findTimerReset({ core, before, input }: CoreStep, skipsPreVote: boolean): Finding[] {
  const isVoteRequest = input.kind === 'receive' && input.message.kind === 'vote';
  const isRejectedInNewTerm = isVoteRequest && core.term > before.term && core.vote === NO_NODE;
  if (!skipsPreVote || !isRejectedInNewTerm || before.role === 'leader') return [];
  return [[`restarted the election timer on adopting term ${core.term}, unlike in Figure 2`, 'higher-term']];
}

function findAppend({ before, effects }: CoreStep, { prevIndex, prevTerm, entries }: Append): Finding[] {
  if (effects.sendNow.concat(effects.sendAfterPersist).some((reply) => reply.kind === 'appendReply' && !reply.success))
    return [[`rejected AppendEntries, lacking ${describePosition(prevIndex, prevTerm)}`, 'consistency']];
  if (effects.append.length === 0)
    return entries.length === 0 ? [] : [[`already had ${nameEntries(entries)}`, 'append-new', 'routine']];
  const appended: Finding = [`appended ${nameEntries(effects.append)}`, 'append-new'];
  const truncatedAt = findTruncationIndex(before, effects);
  return truncatedAt === 0 ? [appended] : [[`deleted the log from index ${truncatedAt} on`, 'conflict'], appended];
}

function eventsOfAppendReply(step: CoreStep, { from, term, success, index }: AppendReply): ClusterEvent[] {
  const { core, effects, raisesMatchIndex } = step;
  const progress = core.leading?.progress.get(from);
  if (progress === undefined || term !== core.term) return [];
  if (success && !raisesMatchIndex) return [];
  if (success) return [{ node: from, text: `acknowledged entry ${index}`, rule: 'match-index', isRoutine: false }];
  // The leader ignores a rejection that is out of date.
  if (!effects.sendNow.some(({ to }) => to === from)) return [];
  const [text, rule]: Finding =
    progress.state === 'snapshot'
      ? [`offered node ${from} a snapshot`, 'send-snapshot']
      : [`set the nextIndex of node ${from} to ${progress.nextIndex}`, 'next-index'];
  return [{ node: core.id, text, rule, isRoutine: false }];
}

function findCommit({ core, before, effects }: CoreStep, cluster: CoreCluster): Finding[] {
  const { commitIndex } = core.log;
  if (commitIndex === before.commitIndex || effects.install !== null) return [];
  const commit: Finding =
    before.role === 'leader' && core.term === before.term
      ? [`committed up to entry ${commitIndex}`, 'commit']
      : [`learned that entry ${commitIndex} is committed`, 'leader-commit', 'routine'];
  const { outcomes } = cluster.registerAt(cluster.node(core.id), commitIndex);
  const applied = [...outcomes].filter(([index]) => index > before.commitIndex);
  return [
    commit,
    ...applied.map(([index, { kind, response }]): Finding => {
      if (kind === 'duplicate') return [`skipped duplicate entry ${index}, reusing the result ${response}`, 'sessions'];
      if (kind === 'refused') return [`skipped entry ${index}, which no session expects`, 'sessions'];
      return [`executed entry ${index}, with the result ${response}`, 'apply'];
    }),
  ];
}

/** Leaves out increments, which `findCommit` reports, and whose responses the lesson on retries loses on purpose. */
function findClientResponses({ core, before }: CoreStep, cluster: CoreCluster): Finding[] {
  if (before.role !== 'leader' || core.term !== before.term) return [];
  const findings: Finding[] = [];
  for (let index = before.commitIndex + 1; index <= core.log.commitIndex; index++) {
    const entry = cluster.entryAt(cluster.node(core.id), index);
    if (entry.kind === 'data' && entry.term === core.term && !describePayload(entry).startsWith('+1'))
      findings.push([`applied ${nameEntries([entry])} and responded to the client`, 'apply']);
  }
  return findings;
}

function findOtherEffects({ core, before, effects }: CoreStep): Finding[] {
  const { configuration, wantSnapshot, install, reads, readsRejected, recovered } = effects;
  const findings: Finding[] = [];
  if (core.role === 'leader' && before.role !== 'leader' && effects.append.length > 0)
    findings.push([`appended a no-op at index ${core.log.lastIndex}`, 'no-op']);
  if (configuration !== null) {
    const isLeavingJoint = isJoint(before.configuration) && findTruncationIndex(before, effects) === 0;
    findings.push([
      `switched to ${describeConfiguration({ ...configuration, details: [] })}`,
      isLeavingJoint ? 'leave-joint' : 'joint',
    ]);
  }
  if (wantSnapshot !== null) findings.push(["received the leader's offer of a snapshot", 'install-snapshot']);
  if (install !== null) {
    const fateOfLog = install.resetLog ? 'discarded the whole log' : 'kept the later entries';
    findings.push([`installed the snapshot up to entry ${install.index}, and ${fateOfLog}`, 'install-snapshot']);
  } else if (core.log.snapshotIndex > before.snapshotIndex)
    findings.push([`discarded the log up to entry ${core.log.snapshotIndex}`, 'snapshot']);
  for (const { id, index } of reads) findings.push([`could serve read #${id} as of entry ${index}`, 'read']);
  for (const id of readsRejected) findings.push([`rejected read #${id}`, 'read']);
  if (recovered) findings.push(['rejoined with a new directory', 'recovery']);
  return findings;
}

/**
 * The faults that a command injects, which no step of a core reports.
 * @param removed the messages that were in flight before the command, and no longer are
 */
export function eventsOfCommand(command: string, removed: readonly Message[]): ClusterEvent[] {
  const [name = '', ...args] = command.trim().split(/\s+/);
  const event = (node: NodeId, text: string, rule: RuleId | null = null): ClusterEvent[] => [
    { node, text, rule, isRoutine: false },
  ];
  const node = Number(args[0]);
  switch (name) {
    case 'crash':
      return event(node, 'crashed');
    case 'restart':
      return event(node, 'restarted as a follower', 'restart');
    case 'wipe':
      return event(node, 'lost a disk', 'eligibility');
    case 'stall':
      return event(NO_NODE, `The disk of node ${node} stalled`);
    case 'unstall':
      return event(NO_NODE, `The disk of node ${node} resumed`);
    case 'partition':
      return event(NO_NODE, `The network was cut ${nameLinks(args.join(' '))}`);
    case 'heal':
      return event(NO_NODE, `The network healed ${nameLinks(args.join(' '))}`.trimEnd());
    case 'drop':
      return event(
        NO_NODE,
        args.length === 0 ? 'The messages in flight were lost' : `The network dropped ${nameMessages(removed)}`,
      );
    case 'cluster':
      return event(NO_NODE, 'A new cluster started');
    default:
      return [];
  }
}

/** Puts `1 | 2 3` or `1->2` into words. Returns an empty string for anything else. */
function nameLinks(links: string): string {
  const [left, right] = links.split(/->|\|/).map((side) => nameNodes((side.match(/\S+/g) ?? []).map(Number)));
  if (right === undefined) return '';
  return links.includes('|') ? `between ${left} and ${right}` : `from ${left} to ${right}`;
}

function nameNodes(ids: readonly NodeId[]): string {
  const distinct = [...new Set(ids)];
  return `${distinct.length > 1 ? 'nodes' : 'node'} ${listIds(distinct)}`;
}

const MESSAGE_NAMES: Readonly<Record<Message['kind'], string>> = {
  preVote: 'a pre-vote request',
  preVoteReply: 'a pre-vote response',
  vote: 'a vote request',
  voteReply: 'a vote response',
  append: 'an empty append',
  appendReply: 'an append response',
  commit: 'a commit notification',
  heartbeat: 'a heartbeat',
  heartbeatReply: 'a heartbeat response',
  snapshotOffer: 'a snapshot offer',
  readIndex: 'a read index request',
  readIndexReply: 'a read index response',
  timeoutNow: 'a request to campaign',
  recovering: 'a recovery request',
};

function nameMessages(messages: readonly Message[]): string {
  const route = `from ${nameNodes(messages.map(({ from }) => from))} to ${nameNodes(messages.map(({ to }) => to))}`;
  const [only] = messages.length === 1 ? messages : [];
  if (only === undefined) return `${messages.length} messages ${route}`;
  if (only.kind === 'append' && only.entries.length > 0) return `an append of ${nameEntries(only.entries)} ${route}`;
  return `${MESSAGE_NAMES[only.kind]} ${route}`;
}

function nameEntries(entries: readonly Entry[]): string {
  const [first, last] = [entries[0], entries.at(-1)];
  if (first === undefined || first !== last) return `entries ${first?.index} to ${last?.index}`;
  const payload = first.kind === 'data' ? describePayload(first) : '';
  return `entry ${first.index}${payload === '' ? '' : ` (${payload})`}`;
}

/** Formats ids as "1, 2 and 4". */
export function listIds(ids: readonly NodeId[]): string {
  const sorted = ids.toSorted((a, b) => a - b);
  return sorted.length < 2 ? sorted.join('') : `${sorted.slice(0, -1).join(', ')} and ${sorted.at(-1)}`;
}

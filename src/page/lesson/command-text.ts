import { listText } from '../../base/format.ts';

/** Describes transcript commands in plain sentences, for readers who do not know the command syntax. */

type CommandDescriber = (first: string, second: string, args: readonly string[]) => string;

/** An example of each command, with the function that describes it. */
const COMMANDS: readonly (readonly [example: string, sentence: CommandDescriber])[] = [
  ['cluster 3 newcomer=4', (count) => `A new cluster of ${count} ${count === '1' ? 'node' : 'nodes'} starts.`],
  [
    'start 2 terms 1 1 2',
    (node, _, [, , ...words]) => `Node ${node} has ${describeLog(words.filter((word) => !word.includes('=')))}.`,
  ],
  [
    'run 100',
    (ms) => `${ms} ms ${ms === '1' ? 'passes' : 'pass'}: timers run, messages arrive and disk writes complete.`,
  ],
  ['prevote off', (state) => `PreVote and CheckQuorum, which the paper does not have, are ${state}.`],
  ['hints off', (state) => `Hints in rejected appends, which Figure 2 does not have, are ${state}.`],
  ['campaign 1', (node) => (node === '*' ? 'Every election timer fires.' : `Node ${node}'s election timer fires.`)],
  ['elect 1', (node) => `Node ${node}'s election timer fires, and the election runs to completion.`],
  [
    'tick 1 3',
    (node, ticks) =>
      `${ticks === '' || ticks === '1' ? 'One tick passes' : `${ticks} ticks pass`} on ${node === '*' ? 'every node' : `node ${node}`}.`,
  ],
  ['propose 1 x', (node, _, [, ...texts]) => `Node ${node} is asked to write ${texts.join(', ')}.`],
  [
    'request 1 x lose-response',
    (node, text, [, , fault]) =>
      `The client sends ${text} to node ${node}.${fault === undefined ? '' : ' The response will be lost.'}`,
  ],
  ['read 2', (node) => `A client reads from node ${node}.`],
  ['transfer 1 2', (node, to) => `Node ${node} is asked to transfer leadership${to === '' ? '' : ` to node ${to}`}.`],
  ['deliver 1->2 append', (_, __, args) => `${describeMessages(args)} arrives.`],
  ['deliver 1->2 append 2', (_, __, args) => `${describeMessages(args)} arrives.`],
  ['drop 2->1', (_, __, args) => `${describeMessages(args)} is lost.`],
  ['copy 1->3', (_, __, args) => `${describeMessages(args)} is duplicated in flight.`],
  ['late', () => 'The duplicates arrive.'],
  [
    'ask-vote 2->3 term=5',
    (nodes, term) => `Node ${nodes.replace('->', ' asks node ')} for its vote in term ${term.replace('term=', '')}.`,
  ],
  ['partition 1 | 2 3', (_, __, args) => `The network is partitioned: ${args.join(' ')}.`],
  ['partition 1->3', (_, __, args) => `The network is partitioned: ${args.join(' ')}.`],
  ['heal', (_, __, args) => describeHeal(args)],
  ['heal 1 | 2', (_, __, args) => describeHeal(args)],
  ['disk 1', (node) => `Node ${node}'s pending disk writes complete.`],
  ['persist 1', (node) => `Node ${node}'s writes reach its disk, but the node is not notified yet.`],
  ['complete 1', (node) => `Node ${node} is notified that its disk writes are complete.`],
  ['stall 1', (node) => `Node ${node}'s disk stalls.`],
  ['unstall 1', (node) => `Node ${node}'s disk resumes.`],
  ['crash 1', (node) => `Node ${node} crashes.`],
  ['restart 1', (node) => `Node ${node} starts.`],
  ['wipe 1', (node) => `Node ${node}'s disk is wiped.`],
  ['add 1 4 joins replaces=3', (node, other) => `Node ${node} is asked to add node ${other}.`],
  ['remove 1 3', (node, other) => `Node ${node} is asked to remove node ${other}.`],
  ['promote 1 4', (node, other) => `Node ${node} is asked to make node ${other} a voter.`],
  ['members', () => 'Show the members.'],
  ['link-lost * 1', (node, other) => `${describeSubject(node)} notices that it lost its connection to node ${other}.`],
  ['link-up 2 1', (node, other) => `${describeSubject(node)} reconnects to node ${other}.`],
  [
    'snapshot 1 3',
    (node, to) =>
      `Node ${node} takes a snapshot unless it has a current one${to === '' ? '' : `, and compacts its log up to ${to}`}.`,
  ],
  ['fetch 3', (node) => `Node ${node} continues fetching its snapshot.`],
  ['stabilize', (_, __, nodes) => describeStabilize(nodes)],
  ['stabilize 2 3', (_, __, nodes) => describeStabilize(nodes)],
  ['state', () => 'Show the state of each node.'],
  ['values', () => "Show each node's state machine."],
  ['wire', () => 'Show the messages in flight.'],
  ['log 1', (node) => `Show node ${node}'s log.`],
];

export const commandExamples: readonly string[] = COMMANDS.map(([example]) => example);

/** Describes a command in one sentence. Returns an empty string for an unknown command. */
export function describeCommand(command: string): string {
  const [name = '', ...args] = command.split(/\s+/);
  const [, sentence] = COMMANDS.find(([example]) => example.split(' ')[0] === name) ?? [];
  return sentence?.(args[0] ?? '', args[1] ?? '', args) ?? '';
}

const describeSubject = (node: string) => (node === '*' ? 'Every other node' : `Node ${node}`);

const describeHeal = (args: readonly string[]): string =>
  args.length === 0 ? 'The network partition heals.' : `This partition heals: ${args.join(' ')}.`;

function describeLog(terms: readonly string[]): string {
  if (terms.length === 0) return 'an empty log';
  return `${terms.length === 1 ? 'a log entry with term' : 'log entries with terms'} ${terms.join(' ')}`;
}

function describeStabilize(nodes: readonly string[]): string {
  if (nodes.length === 0) return 'The cluster runs until it is idle.';
  if (nodes.length === 1) return `Only node ${nodes[0]} runs, until it is idle.`;
  return `Only nodes ${listText(nodes.toSorted((a, b) => Number(a) - Number(b)))} run, until they are idle.`;
}

/** Message kinds whose names would mislead in a sentence: a `vote` asks for a vote, and does not cast one. */
const MESSAGE_NAMES = new Map([
  ['vote', 'vote request'],
  ['voteReply', 'vote response'],
  ['preVote', 'pre-vote request'],
  ['preVoteReply', 'pre-vote response'],
]);

const ordinal = (digits: string): string =>
  `${digits}${/(^|[^1])[123]$/.test(digits) ? ['st', 'nd', 'rd'][(Number(digits) % 10) - 1] : 'th'}`;

function describeMessages(args: readonly string[]): string {
  const direction = args.find((arg) => arg.includes('->'));
  const word = args.find((arg) => /^[a-z]/i.test(arg)) ?? 'all';
  const kind = MESSAGE_NAMES.get(word) ?? word;
  const nth = args.find((arg) => /^\d+$/.test(arg));
  if (direction === undefined) return kind === 'all' ? 'Every message in flight' : `Each ${kind}`;
  const [from = '*', to = '*'] = direction.split('->');
  const [sender, receiver] = [from === '*' ? '' : ` node ${from}`, to === '*' ? '' : ` to node ${to}`];
  if (kind === 'all') return `Every message ${sender === '' ? 'in flight' : `from${sender}`}${receiver}`;
  return `The ${nth === undefined ? '' : `${ordinal(nth)} `}${kind}${sender === '' ? '' : ` from${sender}`}${receiver}`;
}

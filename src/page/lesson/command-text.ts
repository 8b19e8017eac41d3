/** Commands of transcripts in whole sentences, for a reader who does not know them yet. */

type CommandDescriber = (first: string, second: string, args: readonly string[]) => string;

/** An example of each command, and what it says. */
const COMMANDS: readonly (readonly [example: string, sentence: CommandDescriber])[] = [
  ['cluster 3 newcomer=4', (count) => `A new cluster of ${count} nodes begins.`],
  [
    'start 2 terms 1 1 2',
    (node, _, [, , ...terms]) =>
      `Node ${node} has a log of the terms ${terms.filter((word) => !word.includes('=')).join(' ')}.`,
  ],
  ['campaign 1', (node) => `The election timer of node ${node} runs out.`],
  ['elect 1', (node) => `The election timer of node ${node} runs out, and the election takes its course.`],
  [
    'tick 1 3',
    (node, ticks) =>
      `${ticks === '' || ticks === '1' ? 'One tick passes' : `${ticks} ticks pass`} at ${node === '*' ? 'every node' : `node ${node}`}.`,
  ],
  ['propose 1 x', (node, _, [, ...texts]) => `Node ${node} is asked to write ${texts.join(', ')}.`],
  ['read 2', (node) => `A client reads at node ${node}.`],
  ['transfer 1 2', (node, to) => `Node ${node} is asked to hand over${to === '' ? '' : ` to node ${to}`}.`],
  ['deliver 1->2 append', (_, __, args) => `${describeMessages(args)} arrives.`],
  ['deliver 1->2 append 2', (_, __, args) => `${describeMessages(args)} arrives.`],
  ['drop 2->1', (_, __, args) => `${describeMessages(args)} is lost.`],
  ['copy 1->3', (_, __, args) => `${describeMessages(args)} is copied on the way.`],
  ['late', () => 'The copies arrive.'],
  [
    'ask-vote 2->3 term=5',
    (nodes, term) => `Node ${nodes.replace('->', ' asks node ')} for its vote in term ${term.replace('term=', '')}.`,
  ],
  ['partition 1 | 2 3', (_, __, args) => `The network is cut: ${args.join(' ')}.`],
  ['partition 1->3', (_, __, args) => `The network is cut: ${args.join(' ')}.`],
  ['heal', () => 'The network is whole again.'],
  ['disk 1', (node) => `The disk of node ${node} finishes.`],
  ['persist 1', (node) => `The disk of node ${node} has written all. The node has not heard of it.`],
  ['complete 1', (node) => `Node ${node} hears what its disk has written.`],
  ['stall 1', (node) => `The disk of node ${node} hangs.`],
  ['unstall 1', (node) => `The disk of node ${node} works again.`],
  ['crash 1', (node) => `Node ${node} crashes.`],
  ['restart 1', (node) => `Node ${node} starts.`],
  ['wipe 1', (node) => `The disk of node ${node} is lost.`],
  ['add 1 4 joins replaces=3', (node, other) => `Node ${node} is asked to add node ${other}.`],
  ['remove 1 3', (node, other) => `Node ${node} is asked to remove node ${other}.`],
  ['promote 1 4', (node, other) => `Node ${node} is asked to make node ${other} a voter.`],
  ['members', () => 'Look at who the members are.'],
  ['link-lost * 1', (node, other) => `${describeSubject(node)} notices that its link to node ${other} broke.`],
  ['link-up 2 1', (node, other) => `${describeSubject(node)} has a link to node ${other} again.`],
  ['snapshot 1 3', (node, to) => `Node ${node} takes a snapshot${to === '' ? '' : `, and drops its log up to ${to}`}.`],
  ['fetch 3', (node) => `Node ${node} goes on fetching its snapshot.`],
  ['stabilize', () => 'All messages arrive and all disks finish, until it is quiet.'],
  ['state', () => 'Look at the nodes.'],
  ['wire', () => 'Look at what is under way.'],
  ['log 1', (node) => `Look at the log of node ${node}.`],
];

export const commandExamples: readonly string[] = COMMANDS.map(([example]) => example);

/** Empty if there is no such command. */
export function describeCommand(command: string): string {
  const [name = '', ...args] = command.split(/\s+/);
  const [, sentence] = COMMANDS.find(([example]) => example.split(' ')[0] === name) ?? [];
  return sentence?.(args[0] ?? '', args[1] ?? '', args) ?? '';
}

const describeSubject = (node: string) => (node === '*' ? 'Every other node' : `Node ${node}`);

function describeMessages(args: readonly string[]): string {
  const direction = args.find((arg) => arg.includes('->'));
  const kind = args.find((arg) => /^[a-z]/i.test(arg)) ?? 'all';
  const nth = args.find((arg) => /^\d+$/.test(arg));
  if (direction === undefined) return kind === 'all' ? 'All that is under way' : `Each ${kind}`;
  const [from = '*', to = '*'] = direction.split('->');
  const [sender, receiver] = [from === '*' ? '' : ` node ${from}`, to === '*' ? '' : ` to node ${to}`];
  if (kind === 'all') return `All that ${sender === '' ? 'is on its way' : `${sender.trim()} has sent`}${receiver}`;
  return `The ${kind}${nth === undefined ? '' : ` number ${nth}`}${sender === '' ? '' : ` from${sender}`}${receiver}`;
}

import { expect, it } from 'vitest';
import { describeCommand } from '../../../src/page/lesson/command-text.ts';

it.each([
  ['cluster 1', 'A new cluster of 1 node starts.'],
  ['cluster 3', 'A new cluster of 3 nodes starts.'],
  ['start 2 terms 1', 'Node 2 has a log entry with term 1.'],
  ['start 2 terms 1 2', 'Node 2 has log entries with terms 1 2.'],
  ['stabilize 2', 'Only node 2 runs, until it is idle.'],
  ['stabilize 5 2 4', 'Only nodes 2, 4 and 5 run, until they are idle.'],
])('describes "%s" with the right number and order', (command, sentence) => {
  expect(describeCommand(command)).toBe(sentence);
});

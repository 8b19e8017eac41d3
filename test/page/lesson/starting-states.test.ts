import { describe, expect, it } from 'vitest';
import lessons from '../../../src/page/lesson/lessons.json' with { type: 'json' };
import { parseBlocks } from '../../../src/scenario/blocks.ts';
import { describeNodeState, Transcript } from '../../../src/scenario/transcript.ts';
import { transcriptText } from './player.ts';

/**
 * `start` writes any log to a disk, even one that Raft could never produce. A lesson that uses it needs a history here,
 * which takes the real core from an empty cluster to the same state. Any other lesson's setup is its own history.
 */

/** Commands that put a state or a message into the cluster that no core produced. */
const FORGING_COMMANDS = ['start', 'ask-vote'];
const FAULT_FREE_COMMANDS = 'cluster prevote hints campaign elect propose deliver disk stabilize values'.split(' ');
/** The words with which a lesson's introduction names each fault. */
const FAULT_NAMES: Readonly<Record<string, RegExp>> = {
  crash: /crash/i,
  restart: /crash/i,
  'link-lost': /crash/i,
  'link-up': /crash/i,
  drop: /lost messages/,
  partition: /partition/,
};

const reboot = (...ids: number[]): string[] => ids.flatMap((id) => [`crash ${id}`, `restart ${id}`]);
const persist = (...ids: number[]): string[] => ids.map((id) => `disk ${id}`);

/** The node wins the next term, and crashes with a no-op and these writes that no other node has received. */
function leadAlone(id: number, writes: string): string[] {
  return [`elect ${id}`, `propose ${id} ${writes}`, `disk ${id}`, 'drop', ...reboot(id)];
}

const FIGURE_7 = [
  ...['cluster 3', 'prevote off', 'elect 1', 'propose 1 a b', 'drop heartbeat'],
  // Reconnecting resends all three entries before any acknowledgment arrives, so that no node knows of a commit.
  ...[...reboot(2, 3), 'link-up 1 2', 'link-up 1 3', 'deliver append', ...persist(1, 2, 3), 'drop', ...reboot(1, 2, 3)],
  ...leadAlone(2, 'c d'),
  ...leadAlone(2, 'e f g h'),
  ...leadAlone(1, 'i'),
  ...leadAlone(1, 'j'),
  ...leadAlone(1, 'k l'),
  'elect 3',
];
const FIGURE_8_A = [
  ...['cluster 5', 'prevote off', 'elect 1', 'deliver append', ...persist(2, 3, 4, 5), 'drop'],
  ...reboot(1, 2, 3, 4, 5),
  ...['elect 1', 'deliver 1->2 append', 'disk 2', 'drop', ...reboot(1, 2)],
];
const FIGURE_8_B = [...FIGURE_8_A, 'elect 5', 'drop', ...reboot(5)];

const HISTORIES: Readonly<Record<string, readonly string[]>> = {
  '03-figure-7-back-tracking': FIGURE_7,
  '04-figure-8-old-terms': FIGURE_8_A,
  '05-figure-8-own-term': FIGURE_8_B,
};

const nameOf = (command: string): string => command.split(' ')[0] ?? '';

/** Leaves out payloads, which the paper's figures and the entries of `start` do not have. */
function stateAfter(commands: readonly string[]) {
  const transcript = new Transcript();
  expect(commands.flatMap((command) => transcript.run(command)).filter((line) => line.startsWith('!'))).toEqual([]);
  const { nodes, checks, partitions } = transcript.cluster;
  return {
    nodes: [...nodes.values()].map(describeNodeState),
    hardStates: [...nodes.values()].map(({ disk }) => disk.hardState),
    members: transcript.run('members'),
    inFlight: transcript.run('wire'),
    committed: checks.committed,
    partitions,
  };
}

describe.each(lessons)('the lesson $transcript', ({ transcript }) => {
  const [setup = { comment: '', commands: [] }, ...scenes] = parseBlocks(transcriptText(transcript));
  const history = HISTORIES[transcript] ?? setup.commands;

  it('starts in a state that the core reaches from an empty cluster', () => {
    expect(stateAfter(setup.commands)).toEqual(stateAfter(history));
  });

  it('names every fault on the way to that state', () => {
    const faults = history.map(nameOf).filter((name) => !FAULT_FREE_COMMANDS.includes(name));
    expect(faults.filter((name) => FAULT_NAMES[name]?.test(setup.comment) !== true)).toEqual([]);
  });

  it('forges no state in a later step', () => {
    const names = scenes.flatMap(({ commands }) => commands.map(nameOf));
    expect(names.filter((name) => FORGING_COMMANDS.includes(name))).toEqual([]);
  });
});

import { describe, expect, it } from 'vitest';
import { addSamples, NO_SAMPLES } from '../../../../src/cli/commands/top/metrics.ts';
import { renderScreen, type ScreenState, UNLIMITED_SIZE } from '../../../../src/cli/commands/top/screen.ts';
import { viewAfter } from './views.ts';

function linesWith(changes: Partial<ScreenState> = {}, size = UNLIMITED_SIZE) {
  const { view = viewAfter(1) } = changes;
  const samples = [viewAfter(0), view].reduce(addSamples, NO_SAMPLES);
  return renderScreen({ view, samples, selectedId: null, feedError: '', ...changes }, size);
}
const textWith = (...shown: Parameters<typeof linesWith>) => linesWith(...shown).map(({ text }) => text);
/** Returns only the table, without alignment padding. */
const rowsWith = (...shown: Parameters<typeof linesWith>) =>
  textWith(...shown)
    .filter((text) => /^(node|>| ) /.test(text))
    .map((text) => text.trim().split(/ {2,}/));

describe('the screen of raftkv top', () => {
  it('is a table of all nodes', () => {
    expect(textWith()).toEqual([
      'demo, seen by node 2: Node 1 is the leader.',
      'All 3 nodes are serving. The cluster can tolerate 1 failure.',
      '',
      'node  state        term    applied    lag  gets/s  writes/s  get p99  write p99  clients       log  snapshot     store  disk free    memory    build',
      '  1   leader          2        100      –       0         0        –          –        3     4 KiB         –   1,000 B      500 B    64 MiB    0.1.0',
      '  2   follower        2        100      2       0         0        –          –        3     4 KiB         –   1,000 B      500 B    64 MiB    0.1.0',
      '  3   follower        2        100      3       0         0        –          –        3     4 KiB         –   1,000 B      500 B    64 MiB    0.1.0',
    ]);
  });

  it('fits 80 columns and 24 lines, with the details of the selected node', () => {
    const busy = {
      operations: { get: 1200, set: 300, delete: 5, arithmetic: 0, touch: 0, flush: 0 },
      requestDurations: { boundsMs: [1, 10, 100], reads: [1000, 200, 0, 0], writes: [0, 300, 5, 0] },
      elections: [
        { atMs: 0, term: 1, leader: null },
        { atMs: 61_000, term: 2, leader: 1 },
      ],
    };
    expect(textWith({ selectedId: 2, view: viewAfter(1, { 2: busy }) }, { columns: 80, rows: 24 })).toEqual([
      'demo, seen by node 2: Node 1 is the leader.',
      'All 3 nodes are serving. The cluster can tolerate 1 failure.',
      '',
      'node  state        term    applied    lag  gets/s  writes/s  get p99  write p99',
      '  1   leader          2        100      –       0         0        –          –',
      '> 2   follower        2        100      2   1,200       305   9.5 ms      45 ms',
      '  3   follower        2        100      3       0         0        –          –',
      '',
      'Node 2     follower',
      'addresses  clients h2:11211, peers h2:12211, admin h2:13211',
      'requests   get 1,200/s, set 300/s, delete 5/s, incr and decr 0/s, touch 0/s',
      '           flush 0/s',
      'durations  gets p50 0.6 ms p99 9.5 ms, writes p50 5.6 ms p99 45 ms',
      'applied    100 (committed 100)',
      'lag        2 (heartbeat 1 ms)',
      'log        100 entries (4 KiB reserved)',
      'snapshot   none (log only)',
      'store      1,000 B (10 items)',
      'disk       500 B free (of 1,000 B)',
      'clients    3 (0 pending)',
      'up         1 min (64 MiB RAM)',
      'build      0.1.0',
      'leaders    node 1 from 00:01:01 UTC in term 2, none from 00:00:00 UTC',
    ]);
  });

  it('drops columns on a narrow terminal, and scrolls to the selected node on a short one', () => {
    expect(rowsWith({ selectedId: 3 }, { columns: 36, rows: 24 })[0]).toEqual(['node', 'state', 'term', 'applied']);
    expect(textWith({ selectedId: 3 }, { columns: 80, rows: 5 })).toHaveLength(5);
    expect(rowsWith({ selectedId: 3 }, { columns: 80, rows: 5 }).map(([node]) => node)).toEqual(['node', '> 3']);
    expect(rowsWith({ selectedId: 1 }, { columns: 80, rows: 6 }).map(([node]) => node)).toEqual(['node', '> 1', '2']);
  });

  it('truncates long lines and escapes control characters', () => {
    const view = viewAfter(1, {}, { healthProblems: ['\u001b[2J is no place for a disk'] });
    expect(textWith({ view }, { columns: 20, rows: 24 })).toContain('! \\u001b[2J is no p…');
  });

  it('lists problems without crowding out the nodes', () => {
    const problems = ['a', 'b', 'c', 'd', 'e'];
    const shown = (healthProblems: string[], warnings: string[]) =>
      linesWith({ view: viewAfter(1, {}, { healthProblems, warnings, memberChange: 'node 4 joins' }) })
        .filter(({ text }) => /^(!|Members)/.test(text))
        .map(({ text, tone }) => `${tone} ${text}`);
    expect(shown(['a'], ['b'])).toEqual(['warning Members: node 4 joins', 'problem ! a', 'warning ! b']);
    expect(shown(problems, ['f']).slice(1)).toEqual([
      'problem ! a',
      'problem ! b',
      'problem ! c',
      'problem ! 3 more; see raftkv status',
    ]);
  });

  it('shows the state of an upgrade and the build of each node', () => {
    const view = viewAfter(1, { 3: { build: '0.2.0 (0a1b)' } }, { upgrade: 'the nodes run different builds' });
    expect(textWith({ view }, { columns: 30, rows: 24 })).toEqual(
      expect.arrayContaining(['Upgrade: the nodes run', 'different builds']),
    );
    expect(rowsWith({ view }).map((row) => row.at(-1))).toEqual(['build', '0.1.0', '0.1.0', '0.2.0 (0a1b)']);
  });

  it('shows the state of an unhealthy node', () => {
    const view = viewAfter(1, { 1: null, 2: { ready: false, reason: 'no leader' } });
    const nodes = view.nodes.map((node) => (node.id === 3 ? { ...node, reachable: false, silentMs: 5000 } : node));
    const changed = { view: { ...view, nodes }, selectedId: 3, feedError: 'Node 1 does not answer.' };
    expect(rowsWith(changed).map(([node, state]) => `${node} ${state}`)).toEqual([
      'node state',
      '1 starting',
      '2 not ready',
      '> 3 unreachable for 5 s',
    ]);
    expect(textWith(changed)).toEqual(
      expect.arrayContaining(['! Node 1 does not answer.', 'Node 3     unreachable for 5 s']),
    );
  });
});

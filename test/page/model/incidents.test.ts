import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type Incident,
  layOutMarkers,
  listIncidents,
  listLeaderless,
  NO_REPORTS,
  recordIncidents,
} from '../../../src/page/model/incidents.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { tracedElection } from '../elections.ts';
import { viewWith } from '../views.ts';

const viewAt = (atMs: number, ...samples: readonly Partial<NodeSample>[]) =>
  viewWith(
    { atMs },
    samples.map((changes) => ({ sample: sampleWith(changes) })),
  );

/** Returns the incidents of a page that received these views, each formatted as `time kind: text`. */
function incidentsIn(views: readonly ClusterView[], elections: NodeSample['elections'] = [], sinceMs = 0): string[] {
  const known = views.reduce((reports, view) => recordIncidents(reports, view, sinceMs, 0), NO_REPORTS);
  return listIncidents(known, elections, sinceMs).map(({ atMs, kind, text }) => `${atMs} ${kind}: ${text}`);
}

const NODE_2_ELECTED = [{ atMs: 500, term: 5, leader: 2 }];
const startedBy = (cause: string) => ({ electionSteps: [tracedElection(490, 5, 2, `0 ${cause} 1 4`)] });
const transferTo = (node: number, reason: string, ageMs: number) => ({
  kind: 'transfer',
  node,
  term: 4,
  reason,
  atMs: ageMs,
  ageMs,
});

describe('a period without a leader', () => {
  const lost = [...NODE_2_ELECTED, { atMs: 1_000, term: 5, leader: null }];
  const endingAt = (atMs: number) => [...lost, { atMs, term: 6, leader: 1 }];

  it('is an incident while it lasts, however old it is, and even if no node has recorded its start', () => {
    expect(listLeaderless(lost, 900_000, 950_000)).toMatchObject([{ atMs: 1_000, kind: 'Outage' }]);
    expect(listLeaderless([], 0, 2_000)).toMatchObject([{ atMs: 2_000, kind: 'Outage' }]);
  });

  it('remains one only if it outlasted an election, and ended recently', () => {
    expect(listLeaderless(endingAt(31_000), 5_000, null)[0]?.text).toContain('no leader for 30');
    expect(listLeaderless(endingAt(1_400), 0, null)).toEqual([]);
    expect(listLeaderless(endingAt(31_000), 40_000, null)).toEqual([]);
  });
});

describe('the incidents', () => {
  it.each([
    ['linkLost', ', because the connection to node 1 was lost'],
    ['lastHeard', ', because node 1 stopped sending heartbeats'],
    ['resigned', ', because node 1 lost contact with a majority and stepped down'],
    ['asked', ''],
  ])('explain an election that started with %s', (cause, reason) => {
    expect(incidentsIn([viewAt(1_000, {}, startedBy(cause))], NODE_2_ELECTED)).toEqual([
      `500 Election: Node 2 was elected leader for term 5${reason}.`,
    ]);
  });

  it('do not count reconnecting to the same leader as an election', () => {
    const elections = [...NODE_2_ELECTED, { atMs: 600, term: 5, leader: null }, { atMs: 700, term: 5, leader: 2 }];
    expect(incidentsIn([viewAt(1_000, {}, startedBy('asked'))], elections)).toHaveLength(1);
  });

  it('do not count the leader that a node found when it restarted as an election', () => {
    const elections = [...NODE_2_ELECTED, { atMs: 700, term: 6, leader: 1 }];
    expect(incidentsIn([viewAt(1_000, {}, {})], elections)).toEqual([
      '700 Election: Node 1 was elected leader for term 6.',
    ]);
  });

  it('merge a transfer with its election, list a failed attempt separately, and survive a restart', () => {
    const incidents = [transferTo(3, 'slowDisk', 900), transferTo(2, 'writes', 510)];
    const views = [viewAt(1_000, { incidents }, startedBy('invited')), viewAt(2_000, {}, {})];
    expect(incidentsIn(views, NODE_2_ELECTED)).toEqual([
      '100 Transfer: Node 1 tried to transfer leadership to node 3, because the disk of node 1 was slow.',
      '500 Transfer: Node 1 transferred leadership to node 2, because node 2 was receiving nearly all writes.',
    ]);
  });

  it('do not credit an election to a failed transfer', () => {
    const view = viewAt(1_000, { incidents: [transferTo(2, 'fullDisk', 900)] }, startedBy('lastHeard'));
    expect(incidentsIn([view], NODE_2_ELECTED)).toEqual([
      '100 Transfer: Node 1 tried to transfer leadership to node 2, because the disk of node 1 was full.',
      '500 Election: Node 2 was elected leader for term 5, because node 1 stopped sending heartbeats.',
    ]);
  });

  it('show a transfer whose old leader has stopped', () => {
    expect(incidentsIn([viewAt(1_000, {}, startedBy('invited'), startedBy('linkLost'))], NODE_2_ELECTED)).toEqual([
      '500 Transfer: Node 1 transferred leadership to node 2. See the log of node 1 for the reason.',
    ]);
  });

  it('show a transfer whose new leader has restarted, with the reason if the old leader still knows it', () => {
    const voter = { electionSteps: [{ ...tracedElection(490, 5, 2, '0 chosen 2 5'), transferredBy: 1 }] };
    const textWith = (oldLeader: Partial<NodeSample>) =>
      incidentsIn([viewAt(1_000, oldLeader, {}, voter)], NODE_2_ELECTED);
    expect(textWith({ incidents: [transferTo(2, 'requested', 510)] })).toEqual([
      '500 Transfer: Node 1 transferred leadership to node 2, because an operator requested it.',
    ]);
    expect(textWith({})).toEqual([
      '500 Transfer: Node 1 transferred leadership to node 2. See the log of node 1 for the reason.',
    ]);
  });

  it("are placed by their age, whatever the reporting node's clock says, and listed once", () => {
    const stalled = (ageMs: number) => ({
      incidents: [{ kind: 'stall', durationMs: 1_500, cpuMs: 1_400, atMs: 9e12, ageMs }],
    });
    expect(incidentsIn([viewAt(5_000, {}, stalled(2_000)), viewAt(6_000, {}, stalled(3_004))])).toEqual([
      '3000 Stall: Node 2 stalled for 1.5 s: garbage collection or other work blocked the event loop.',
    ]);
  });

  it('list a membership change once, at the time of its earliest report, until that is out of range', () => {
    const saw = (ageMs: number) => ({
      incidents: [{ kind: 'membership', node: 4, index: 9, change: 'added', atMs: 1, ageMs }],
    });
    const view = viewAt(5_000, saw(100), saw(4_000), saw(3_990));
    expect(incidentsIn([view])).toEqual(['1000 Membership: Node 4 was added to the cluster.']);
    expect(incidentsIn([view, view], [], 2_000)).toEqual([]);
  });

  it('skip kinds and reasons that only a later version knows', () => {
    const incidents = [{ kind: 'eclipse', atMs: 1, ageMs: 1 }, transferTo(2, 'constructor', 510)];
    expect(incidentsIn([viewAt(1_000, { incidents }, startedBy('invited'))], NODE_2_ELECTED)).toEqual([
      '500 Transfer: Node 1 transferred leadership to node 2.',
    ]);
  });
});

describe("an election's cause", () => {
  /** A node that lost `leader`, the leader of `term`, at `atMs`, and campaigned 300 ms later. */
  const lostAt = (atMs: number, what: string, leader = 1, term = 4): Partial<NodeSample> => ({
    electionSteps: [tracedElection(atMs, 5, 2, `0 ${what} ${leader} ${term}\n300 asked 2 5`)],
  });
  const causeIn = (...samples: readonly Partial<NodeSample>[]) =>
    incidentsIn([viewAt(50_000, ...samples)], NODE_2_ELECTED)[0]?.split('because ')[1];

  it('is the same for any order of the reports, and however often they are repeated', () => {
    const report = fc
      .tuple(
        fc.constantFrom(0, 100, 300, 1_000, 35_000),
        fc.constantFrom('invited', 'linkLost', 'lastHeard', 'resigned', 'asked'),
        fc.constantFrom(1, 3),
        fc.constantFrom(3, 4),
      )
      .map((fields) => lostAt(...fields));
    const arrivals = fc.array(fc.nat(4), { maxLength: 10 });
    const order = fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 });
    fc.assert(
      fc.property(fc.array(report, { minLength: 5, maxLength: 5 }), arrivals, order, (reports, repeats, indexes) => {
        const viewOfOne = (index: number) => viewAt(50_000, ...reports.map((each, i) => (i === index ? each : {})));
        const expected = incidentsIn([viewAt(50_000, ...reports)], NODE_2_ELECTED);
        expect(incidentsIn([...indexes, ...repeats].map(viewOfOne), NODE_2_ELECTED)).toEqual(expected);
        expect(incidentsIn([viewAt(50_000, ...indexes.map((i) => reports[i] ?? {}))], NODE_2_ELECTED)).toEqual(
          expected,
        );
      }),
    );
  });

  it('is the lost majority if followers froze, although the last heartbeat preceded the resignation', () => {
    expect(causeIn(lostAt(4_300, 'resigned'), lostAt(35_000, 'linkLost'), lostAt(4_250, 'lastHeard'))).toBe(
      'node 1 lost contact with a majority and stepped down.',
    );
  });

  it('is the silence of a leader that froze and resigned afterward', () => {
    expect(causeIn(lostAt(35_000, 'resigned'), lostAt(0, 'lastHeard'))).toBe('node 1 stopped sending heartbeats.');
  });

  describe('after the leader that resigned has restarted', () => {
    const stalled = (sample: Partial<NodeSample>): Partial<NodeSample> => ({
      ...sample,
      incidents: [{ kind: 'stall', atMs: 4_000, ageMs: 46_000, durationMs: 12_000 }],
    });
    const textIn = (...samples: readonly Partial<NodeSample>[]) =>
      incidentsIn([viewAt(50_000, ...samples)], NODE_2_ELECTED)[0]?.split('term 5')[1];

    it.each(['linkLost', 'lastHeard'])('is the stall of the followers that woke up to %s', (what) => {
      const woke = stalled(lostAt(16_020, what));
      expect(textIn({}, woke, woke)).toBe(', after nodes 2 and 3 stalled.');
      expect(textIn({}, woke)).toBe(', after node 2 stalled.');
      expect(textIn(lostAt(4_300, 'resigned'), woke, woke)).toContain('node 1 lost contact with a majority');
    });

    it('is the stall of a majority, although a running follower missed the heartbeats', () => {
      const ofFive = ({ electionSteps = [] }: Partial<NodeSample>) => ({
        electionSteps: electionSteps.map((election) => ({ ...election, voters: 5 })),
      });
      const [woke, running] = [stalled(ofFive(lostAt(16_020, 'linkLost'))), ofFive(lostAt(4_250, 'lastHeard'))];
      expect(textIn({}, woke, woke, woke, running)).toBe(', after nodes 2, 3 and 4 stalled.');
    });

    it('is not a stall that had ended earlier, or that left a majority running', () => {
      const lost = ', because the connection to node 1 was lost.';
      expect(textIn({}, stalled(lostAt(30_000, 'linkLost')), stalled({}))).toBe(lost);
      expect(textIn({}, lostAt(5_000, 'linkLost'), stalled(lostAt(16_020, 'linkLost')))).toBe(lost);
    });
  });

  it('does not blame an earlier leader, which a node that missed a term still remembers', () => {
    expect(causeIn(lostAt(1_000, 'lastHeard'), lostAt(0, 'linkLost', 3, 3))).toBe('node 1 stopped sending heartbeats.');
  });
});

describe('the incident markers', () => {
  it('merge nearby incidents of one kind, stack other kinds, and flip at the right edge', () => {
    const at = (atMs: number, kind: Incident['kind']): Incident => ({ atMs, kind, text: '' });
    const incidents = [
      at(0, 'Stall'),
      at(2, 'Election'),
      at(9, 'Stall'),
      at(10, 'Stall'),
      at(78, 'Flush'),
      at(95, 'Stall'),
    ];
    const markers = layOutMarkers(incidents, 10, 100);
    expect(markers.map(({ atMs, incidents, row, isFlipped }) => [atMs, incidents.length, row, isFlipped])).toEqual([
      [0, 2, 0, false],
      [2, 1, 1, false],
      [10, 1, 0, false],
      [78, 1, 0, false],
      [95, 1, 1, true],
    ]);
  });
});

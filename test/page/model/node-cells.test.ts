import { expect, it } from 'vitest';
import { buildNodeCells, COLUMNS, roleText } from '../../../src/page/model/node-cells.ts';
import type { ClusterView } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

const followers = [{ id: 2, lagEntries: 1500, roundTripMs: 0.4 }];
const following = { clients: 2, lagBytes: 1000, changesBytes: 65_536, orderBytes: 0 };
const view = viewWith({}, [
  { sample: sampleWith({ role: 'leader', followers, following, build: '0.1.0 (0a1b)' }) },
  { sample: sampleWith({ snapshotting: true, diskFreeBytes: null }) },
  { sample: null, reachable: false, silentMs: 65_000 },
]);

function textsOf(view: ClusterView, i: number): Record<string, string> {
  const { nodes } = view;
  const cells = nodes[i] === undefined ? [] : buildNodeCells(nodes[i], view);
  return Object.fromEntries(
    COLUMNS.map(({ name }, column) => [name, `${cells[column]?.text} ${cells[column]?.detail}`]),
  );
}

it("formats each node's statistics, with the lag reported by the leader", () => {
  expect(textsOf(view, 0)).toMatchObject({
    Lag: '– leader',
    Snapshot: 'none log only',
    Disk: '500 B free of 1,000 B',
    Clients: '3 0 pending, 2 subscribed, 1,000 B behind (64 KiB)',
    Build: '0.1.0 0a1b',
  });
  expect(textsOf(view, 1)).toMatchObject({
    Lag: '1,500 heartbeat 0.4 ms',
    Snapshot: 'writing in progress',
    Disk: '– ',
    Build: '0.1.0 ',
  });
  expect(new Set(Object.values(textsOf(view, 2)))).toEqual(new Set(['– ']));
});

it('shows no lag for a node that is down, because a new leader does not know it', () => {
  const leader = sampleWith({ role: 'leader', followers: [{ id: 2, lagEntries: 51, roundTripMs: null }] });
  const killed = viewWith({}, [{ sample: leader }, { sample: sampleWith({}), reachable: false }]);
  expect(textsOf(killed, 1)).toMatchObject({ Lag: '– ' });
});

it('only cells with a limit have a meter', () => {
  const [node] = view.nodes;
  const shares = node === undefined ? [] : buildNodeCells(node, view).map(({ fillRatio }) => fillRatio);
  expect(shares.filter((fillRatio) => fillRatio !== null)).toEqual([expect.closeTo(1e-6, 5), 0.5]);
});

it('a member that is down is shown as unreachable, and for how long if the page knows', () => {
  expect(view.nodes.map((node) => roleText(node, view))).toEqual(['leader', 'follower', 'unreachable']);
  const silent = viewWith({}, [{ sample: sampleWith() }, { sample: sampleWith(), reachable: false, silentMs: 65_000 }]);
  expect(silent.nodes.map((node) => roleText(node, silent))).toEqual(['follower', 'unreachable for 1 min 5 s']);
});

it('a slow node is marked next to its role', () => {
  const slow = viewWith({}, [{ sample: sampleWith({ slowness: 'node 1 is slow' }) }]);
  expect(slow.nodes.map((node) => roleText(node, slow))).toEqual(['follower, slow']);
});

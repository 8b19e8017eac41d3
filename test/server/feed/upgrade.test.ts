import { expect, it } from 'vitest';
import { describeUpgrade } from '../../../src/server/feed/upgrade.ts';

const nodes = (...builds: string[]) => builds.map((build, i) => ({ id: i + 1, build, level: 12 }));
const finished = nodes('0.2.0 (b)', '0.2.0 (b)', '0.2.0 (b)');
const withNext = (level: number, dueInMs: number, obstacle = '') =>
  finished.map((node) => ({ ...node, nextLevel: node.id === 2 ? { level, dueInMs, obstacle } : null }));

it('reports nothing once all nodes run the same build and the cluster level is up to date', () => {
  expect(describeUpgrade(finished)).toBe('');
  expect(describeUpgrade([])).toBe('');
});

it('lists the nodes that run each build', () => {
  expect(describeUpgrade(nodes('0.1.0', '0.2.0 (b)', '0.1.0'))).toBe(
    'the nodes run different builds: 0.1.0 on nodes 1 and 3, 0.2.0 (b) on node 2',
  );
});

it('reports how long rollback remains possible and how to finish the upgrade', () => {
  expect(describeUpgrade(withNext(13, 40 * 60_000 - 1))).toBe(
    'the cluster level will be raised from 12 to 13 in 40 min, or with `raftkv upgrade finish`; until then, any node can be rolled back to the previous release',
  );
  expect(describeUpgrade(withNext(13, 0))).toContain('in 1 min');
});

it('promises no rollback below the base level', () => {
  const text = describeUpgrade(withNext(12, 60_000).map((node) => ({ ...node, level: 11 })));
  expect(text).toMatch(/`raftkv upgrade finish`; an upgraded node that becomes leader .* cannot be undone$/);
});

it('names a node that blocks the upgrade', () => {
  expect(describeUpgrade(withNext(13, 3_600_000, 'node 3 runs an older program'))).toBe(
    'the cluster level stays at 12: node 3 runs an older program',
  );
});

it('names the nodes of each build in ascending order', () => {
  const reports = [5, 2, 4, 1].map((id) => ({ id, build: id === 1 ? '1.0.0' : '2.0.0' }));
  expect(describeUpgrade(reports)).toContain('2.0.0 on nodes 2, 4 and 5');
});

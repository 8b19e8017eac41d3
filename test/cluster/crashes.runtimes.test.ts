import { afterAll, beforeAll, beforeEach, describe, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { SEED } from '../support/seed.ts';
import { itSurvivesCrashes } from './crashes.ts';
import { expectLinearizableUnderFaults } from './fault-history.ts';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ partitionable: true, quickElections: true });
});
beforeEach(() => cluster.heal());
afterAll(() => cluster?.stop());

// One short history that includes every kind of fault. The long tests record many longer ones.
describe('a history recorded under kills, pauses and partitions', () => {
  it(`is linearizable (RAFTKV_SEED=${SEED})`, () =>
    expectLinearizableUnderFaults(cluster, { seed: SEED, repeats: 1, progress: 150 }));
});

/** The history above covers leader kills. Graceful stops are in the long tests, and counters in `test/docs`. */
itSurvivesCrashes(() => cluster, {
  leaders: 0,
  stops: 0,
  blackouts: 1,
  pauses: 1,
  isolations: 1,
  increments: 0,
  pauseMs: 20,
});

import { afterAll, beforeAll, beforeEach, describe, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { itGoesOnAfterKills, itSurvivesCrashes, killAndBringBack } from './crashes.ts';

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ partitionable: true, quickElections: true });
});
beforeEach(() => cluster.heal());
afterAll(() => cluster?.stop());

itGoesOnAfterKills(() => cluster);
itSurvivesCrashes(() => cluster, {
  leaders: 15,
  stops: 5,
  blackouts: 6,
  pauses: 10,
  isolations: 10,
  increments: 15,
  pauseMs: 0,
});

describe('killing three of five nodes', () => {
  let five: Cluster;
  showLogOfFailure(() => five);
  afterAll(() => five?.stop());

  it('leaves no quorum: no write is acknowledged, and pending requests complete once three nodes are up', async () => {
    five = await startCluster({ nodes: 5, quickElections: true });
    const leader = await five.leader();
    const followers = five.running().filter((id) => id !== leader);
    await killAndBringBack(five, [leader, ...followers.slice(0, 2)]);
  });
});

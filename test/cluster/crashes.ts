import { describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, until } from '../support/cluster.ts';
import { startKeyedLoad, startLoad } from '../support/load.ts';
import { connect, type MemcachedClient } from '../support/memcached-client.ts';
import { platformHas } from '../support/platform.ts';
import { findMismatches, localItemsOf } from '../support/stored-data.ts';

/**
 * Shared tests that kill and pause nodes, and check that no acknowledged write is lost or applied twice and no read is
 * stale. The short and long suites differ in how often each fault occurs. The cluster must be partitionable.
 */

const NODES = [1, 2, 3];
const CLIENTS = 12;

export interface CrashRounds {
  /** How many leaders to kill under load; 0 skips the test. */
  readonly leaders: number;
  /** How many leaders to stop gracefully under load; 0 skips the test. */
  readonly stops: number;
  /** How many times to kill all nodes at once under load. */
  readonly blackouts: number;
  readonly pauses: number;
  readonly isolations: number;
  /** How many leaders to kill while increments go through followers; 0 skips the test. */
  readonly increments: number;
  /** The delay between a client's requests. */
  readonly pauseMs: number;
}

/** Kills the nodes, sends a write and a read to a survivor, and restarts one of the killed nodes. */
export async function killAndBringBack(on: Cluster, ids: readonly number[]): Promise<void> {
  const survivor = on.running().find((id) => !ids.includes(id)) ?? 0;
  const before = await on.connect(survivor);
  expect(await before.set('waits', 'before')).toBe('STORED');
  await Promise.all(ids.map((id) => on.kill(id)));
  const writer = await on.connect(survivor);
  const reader = await on.connect(survivor);
  const answers: string[] = [];
  const write = writer.set('waits', 'after').then((reply) => answers.push(reply));
  const read = reader.get('waits').then((value) => answers.push(`read ${value}`));
  await until('the survivor to have no leader', async () => (await on.status(survivor))?.leader === 0 || undefined);
  expect(answers).toEqual([]);
  await on.start(ids[0] ?? 0);
  await Promise.all([write, read]);
  expect(answers).toContain('STORED');
  expect(['read before', 'read after'].filter((answer) => answers.includes(answer))).toHaveLength(1);
  expect(await reader.get('waits')).toBe('after');
}

async function restart(on: Cluster, ...ids: number[]): Promise<void> {
  await Promise.all(ids.map((id) => on.start(id)));
  await Promise.all(ids.map((id) => on.serving(id)));
}

/** These tests do not depend on what a killed node leaves on disk, so the nodes can run in-process. */
export function itGoesOnAfterKills(cluster: () => Cluster): void {
  describe('a killed follower', () => {
    it('catches up after a restart, including the deletes it missed', async () => {
      const leader = await cluster().leader();
      const [follower = 0] = NODES.filter((id) => id !== leader);
      const client = await cluster().connect(leader);
      const keys = Array.from({ length: 200 }, (_, i) => `catch${i}`);
      const repliesTo = async (requests: Promise<string>[]) => [...new Set(await Promise.all(requests))];
      expect(await repliesTo(keys.map((key) => client.set(key, 'old')))).toEqual(['STORED']);
      await cluster().kill(follower);
      const deletions = keys.slice(0, 100).map((key) => client.request(`delete ${key}\r\n`));
      expect(await repliesTo(deletions)).toEqual(['DELETED']);
      expect(await repliesTo(keys.slice(100).map((key) => client.set(key, 'new')))).toEqual(['STORED']);
      expect(await repliesTo(keys.map((key) => client.set(`${key}.late`, 'late')))).toEqual(['STORED']);
      await restart(cluster(), follower);
      await cluster().caughtUp();
      const held = await localItemsOf(cluster(), follower);
      expect(held).toEqual(await localItemsOf(cluster(), leader));
      expect(held.filter((line) => line.startsWith('catch'))).toHaveLength(300);
      const reader = await cluster().connect(follower);
      expect(await reader.get('catch0')).toBeNull();
      expect(await reader.get('catch199')).toBe('new');
      expect(await reader.get('catch0.late')).toBe('late');
    });
  });

  describe('without a quorum', () => {
    it('no write is acknowledged, and pending requests complete once the quorum is restored', async () => {
      await killAndBringBack(cluster(), await cluster().followers());
      await restart(cluster(), ...NODES.filter((id) => !cluster().isRunning(id)));
    });
  });
}

export function itSurvivesCrashes(cluster: () => Cluster, rounds: CrashRounds): void {
  if (rounds.leaders > 0)
    describe(`leaders killed ${rounds.leaders} times in a row under load`, () => {
      it('lose no acknowledged write, and the replicas stay identical', async () => {
        const { load, stored } = startKeyedLoad(cluster(), 'rolling', { clients: CLIENTS, pauseMs: rounds.pauseMs });
        onTestFinished(() => load.stop());
        await load.progress(200);
        for (let round = 0; round < rounds.leaders; round++) {
          const leader = await cluster().leader();
          await cluster().kill(leader);
          await load.progress(200);
          await restart(cluster(), leader);
          await load.progress(200);
        }
        await load.stop();
        expect(load.errors).toEqual([]);
        expect(stored.size).toBe(load.acknowledged.length);
        for (const id of NODES) expect(await findMismatches(cluster(), id, stored)).toEqual([]);
        await cluster().caughtUp();
        expect(await localItemsOf(cluster(), 2)).toEqual(await localItemsOf(cluster(), 1));
        expect(await localItemsOf(cluster(), 3)).toEqual(await localItemsOf(cluster(), 1));
      });
    });

  if (rounds.stops > 0)
    describe(`leaders told to stop ${rounds.stops} times under load`, () => {
      it('fail no request, and exit with 0', async () => {
        const { load, stored } = startKeyedLoad(cluster(), 'stopping', { clients: CLIENTS, pauseMs: rounds.pauseMs });
        onTestFinished(() => load.stop());
        for (let round = 0; round < rounds.stops; round++) {
          await load.progress(200);
          const leader = await cluster().leader();
          expect(await cluster().kill(leader, 'SIGTERM')).toBe(0);
          await cluster().leader(leader);
          await load.progress(200);
          await restart(cluster(), leader);
        }
        await load.stop();
        expect(load.errors).toEqual([]);
        for (const id of NODES) expect(await findMismatches(cluster(), id, stored)).toEqual([]);
      });
    });

  if (rounds.leaders > 1)
    describe('without a quorum', () => {
      it('nothing is acknowledged, even if the leader is one of the two killed nodes', async () => {
        const leader = await cluster().leader();
        const [follower = 0] = NODES.filter((id) => id !== leader);
        await killAndBringBack(cluster(), [follower, leader]);
        await restart(cluster(), ...NODES.filter((id) => !cluster().isRunning(id)));
      });
    });

  describe('all nodes killed at once under load', () => {
    it('still have every acknowledged write after they restart', async () => {
      for (let round = 0; round < rounds.blackouts; round++) {
        const { load, stored } = startKeyedLoad(cluster(), `blackout${round}`, {
          clients: CLIENTS,
          pauseMs: rounds.pauseMs,
        });
        onTestFinished(() => load.stop());
        await load.progress(500);
        await Promise.all(NODES.map((id) => cluster().kill(id)));
        await load.stop();
        await restart(cluster(), ...NODES);
        expect(load.errors).toEqual([]);
        expect(stored.size).toBeGreaterThanOrEqual(500);
        for (const id of NODES) expect(await findMismatches(cluster(), id, stored)).toEqual([]);
      }
    });
  });

  describe.runIf(platformHas('POSIX signals'))('a leader that is paused and resumed', () => {
    it('neither serves a stale read nor loses a write', async () => {
      for (let round = 0; round < rounds.pauses; round++) {
        const leader = await cluster().leader();
        const [follower = 0] = NODES.filter((id) => id !== leader);
        const [atLeader, other] = [await cluster().connect(leader), await cluster().connect(follower)];
        expect(await atLeader.set('paused', `old ${round}`)).toBe('STORED');
        expect(await atLeader.get('paused')).toBe(`old ${round}`);
        cluster().pause(leader);
        // These requests wait in the paused process's socket, and are the first it reads when it resumes.
        atLeader.send('get paused');
        const lateWrite = (await connect(cluster().node(leader).clientPort)).set(`late${round}`, 'late');
        expect(await other.set('paused', `new ${round}`)).toBe('STORED');
        // The read is completed only after that write. Resuming a suspended test run briefly wakes the leader, which
        // could correctly answer an earlier read with the old value.
        const staleRead = atLeader.request('\r\n', 'block');
        expect(await cluster().leader(leader)).not.toBe(leader);
        cluster().resume(leader);
        expect((await staleRead).split('\r\n').slice(1)).toEqual([`new ${round}`, 'END']);
        expect(await lateWrite).toBe('STORED');
        for (const id of NODES) {
          const client = await cluster().connect(id);
          expect(await client.get('paused')).toBe(`new ${round}`);
          expect(await client.get(`late${round}`)).toBe('late');
        }
      }
    });
  });

  describe('a leader partitioned from the others', () => {
    it('serves no stale read and acknowledges no write until it is back', async () => {
      for (let round = 0; round < rounds.isolations; round++) {
        const leader = await cluster().leader();
        const [follower = 0] = NODES.filter((id) => id !== leader);
        const [atLeader, atLeaderToo, other] = await Promise.all(
          [leader, leader, follower].map((id) => cluster().connect(id)),
        );
        if (atLeader === undefined || atLeaderToo === undefined || other === undefined)
          throw new Error('no connections');
        expect(await atLeader.set('partitioned', `old ${round}`)).toBe('STORED');
        cluster().isolate(leader);
        const answers: string[] = [];
        const lateWrite = atLeaderToo.set(`lost${round}`, 'late').then((reply) => answers.push(reply));
        expect(await other.set('partitioned', `new ${round}`)).toBe('STORED');
        const read = atLeader.get('partitioned').then((value) => answers.push(`read ${value}`));
        expect(await other.get('partitioned')).toBe(`new ${round}`);
        expect(answers).toEqual([]);
        cluster().reunite();
        await Promise.all([read, lateWrite]);
        expect(answers.sort()).toEqual(['STORED', `read new ${round}`]);
        expect(await other.get(`lost${round}`)).toBe('late');
      }
    });
  });

  if (rounds.increments > 0)
    describe('increments through followers while leaders are killed', () => {
      it('count exactly once each', async () => {
        const starter = (await cluster().connect(1)) as MemcachedClient;
        expect(await starter.set('exactly', '0')).toBe('STORED');
        const load = startLoad(cluster(), {
          clients: CLIENTS,
          pauseBetweenRequestsMs: rounds.pauseMs,
          async request(client) {
            const reply = await client.request('incr exactly 1\r\n');
            if (!/^\d+$/.test(reply)) throw new Error(reply);
          },
        });
        onTestFinished(() => load.stop());
        for (let round = 0; round < rounds.increments; round++) {
          const leader = await cluster().leader();
          // From here on no client is connected to the leader, so no client loses its own node.
          await load.avoid(leader);
          await load.progress(100);
          await cluster().kill(leader);
          await load.progress(100);
          await restart(cluster(), leader);
          await load.avoid();
        }
        await load.stop();
        expect(load.errors).toEqual([]);
        expect(load.unknown()).toBe(0);
        const reader = await cluster().connect(await cluster().leader());
        expect(await reader.get('exactly')).toBe(`${load.acknowledged.length}`);
      });
    });
}

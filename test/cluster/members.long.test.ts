import { rmSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { type Recording, record } from '../support/history.ts';
import { checkPartitioned } from '../support/linearizability/checker.ts';
import { memcachedModel } from '../support/linearizability/memcached-model.ts';
import { startKeyedLoad } from '../support/load.ts';
import { type CommandResult, runCommand } from '../support/node-process.ts';
import { SEED } from '../support/seed.ts';
import { findMismatches, localItemsOf } from '../support/stored-data.ts';

/**
 * Replaces every node of a running cluster, with one command each, and checks that the client history is linearizable.
 * The tests run in order on one cluster with three spares: nodes 1, 2, 3 become 4, 5, 6.
 */

/** Acknowledged requests between two changes. */
const BETWEEN = 2_000;
/** How many nodes each invalid change is sent to. */
const NODES_ASKED = 3;

const CLIENTS = 12;
const CHECK_MS_MAX = 120_000;

interface MemberList {
  readonly members: readonly { readonly id: number; readonly role: string; readonly hasRights: boolean }[];
}

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ spares: 3 });
});
afterAll(() => cluster?.stop());

const voters = async (): Promise<readonly number[]> => {
  return (await cluster.status(await cluster.leader()))?.voters ?? [];
};

const done = async (...args: string[]): Promise<CommandResult> => {
  const result = await cluster.command(...args);
  expect(result, `raftkv ${args.join(' ')}`).toMatchObject({ code: 0 });
  return result;
};

/** The command must fail with exit code 1, and say why. */
const refused = async (...args: string[]): Promise<string> => {
  const result = await cluster.command(...args);
  expect(result, `raftkv ${args.join(' ')}`).toMatchObject({ code: 1 });
  return result.stderr;
};

describe('each node replaced in turn by one command under load', () => {
  it('fails no request, and the history is linearizable', async () => {
    const recording = record(cluster, {
      ...{ clients: CLIENTS, textKeys: 8, counterKeys: 3, seed: SEED, keyPrefix: 'replace.' },
    });
    const { load } = recording;
    const outsiders = new Set([4, 5, 6]);
    const tookMs: number[] = [];
    for (const old of [1, 2, 3]) {
      const newcomer = old + 3;
      // Like an operator, drain clients from the old node first, and send them to the new node once it has joined.
      await load.avoid(...outsiders, old);
      await load.progress(BETWEEN);
      const startMs = performance.now();
      await Promise.all([done('member', 'replace', `${old}`, `${newcomer}`), cluster.start(newcomer)]);
      tookMs.push(Math.round(performance.now() - startMs));
      expect(await cluster.ended(old)).toBe(0);
      outsiders.delete(newcomer);
      await load.avoid(...outsiders, old);
      await load.progress(BETWEEN);
    }
    console.log(`raftkv member replace took ${tookMs} ms; RAFTKV_SEED=${SEED}`);
    await finishLinearizable(recording);
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    expect(await voters()).toEqual([4, 5, 6]);
    for (const old of [1, 2, 3]) {
      const told = cluster.lines().filter((line) => line.includes(`node ${old} was removed from cluster`));
      expect(told).toHaveLength(1);
    }
  });
});

describe('a node that was removed', () => {
  it('rejoins with an empty directory as a learner, and becomes a voter once promoted', async () => {
    const { load, stored } = startKeyedLoad(cluster, 'learner', { clients: 6, pauseMs: 2 });
    await load.avoid(1);
    await load.progress(50);
    rmSync(cluster.directory(1), { recursive: true });
    await Promise.all([done('member', 'add', '1', '--learner'), cluster.start(1, true)]);
    await cluster.serving(1);
    await until('the learner to be known by its directory', async () => {
      const { members } = JSON.parse((await done('member', 'list', '--json')).stdout) as MemberList;
      const learner = members.find(({ id }) => id === 1);
      expect(learner?.role).toBe('learner');
      return learner?.hasRights || undefined;
    });
    await load.avoid();
    await load.progress(50);
    // The learner may need to stay caught up a little longer.
    await until('the learner to be promoted', async () => {
      const { code, stderr } = await cluster.command('member', 'promote', '1');
      if (code !== 0) expect(stderr).toContain('must keep up');
      return code === 0 || undefined;
    });
    expect(await voters()).toEqual([1, 4, 5, 6]);
    await load.progress(50);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    await cluster.caughtUp();
    for (const id of [1, 4]) expect(await findMismatches(cluster, id, stored)).toEqual([]);
    expect(await localItemsOf(cluster, 1)).toEqual(await localItemsOf(cluster, 4));
  });

  it('finishes pending requests, transfers leadership, reports its removal, and exits with code 0', async () => {
    const leader = await cluster.leader();
    const { load, stored } = startKeyedLoad(cluster, 'leaving', {
      clients: 8,
    });
    await load.progress(200);
    // The node rejects new requests, and clients fail over. A slow client may send a request after its connection
    // closed.
    const asked = cluster.running().find((id) => id !== leader) ?? 0;
    const command = ['member', 'remove', `${leader}`, '--node', `${asked}`, '--config', cluster.operatorFile];
    // Runs in a separate process, which must exit by itself.
    expect(await runCommand(command)).toMatchObject({ code: 0 });
    expect(await cluster.ended(leader)).toBe(0);
    await load.progress(200);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBeLessThanOrEqual(8);
    expect(await voters()).toHaveLength(3);
    for (const id of cluster.running()) expect(await findMismatches(cluster, id, stored)).toEqual([]);
  });
});

describe('an invalid membership change', () => {
  it('is rejected by every node, with the reason', async () => {
    const members = cluster.running();
    const outsider = [1, 2, 3, 4, 5, 6].find((id) => !members.includes(id)) ?? 0;
    const reasons: readonly (readonly [reason: string, ...command: string[]])[] = [
      ['node 99 is not a member', 'remove', '99'],
      [`node ${outsider} is not a member`, 'promote', `${outsider}`],
      [`node ${members[0]} is already a voter`, 'add', `${members[0]}`, '--learner'],
      ['node 99 is not a member', 'replace', '99', `${outsider}`],
    ];
    const asked = reasons.flatMap(([reason, ...command], i) =>
      Array.from({ length: NODES_ASKED }, (_, at) => members[(at + i) % members.length] ?? 0).map((id) => ({
        id,
        reason,
        command,
      })),
    );
    const replies = await Promise.all(asked.map(({ id, command }) => refused('member', ...command, '--node', `${id}`)));
    for (const [i, { id, reason }] of asked.entries()) expect(replies[i], `node ${id}`).toContain(reason);
    expect(await voters()).toEqual(members);
  });
});

describe('with one of three voters down', () => {
  it('removing another would lose the quorum and is rejected', async () => {
    const leader = await cluster.leader();
    const [dead = 0, alive = 0] = cluster.running().filter((id) => id !== leader);
    await cluster.kill(dead);
    const reason = await refused('member', 'remove', `${alive}`);
    expect(reason).toContain('cannot be reached or has no vote');
    expect(reason).toMatch(new RegExp(`\\b${dead}\\b`));
    expect(await voters()).toContain(dead);
    await cluster.start(dead);
    await cluster.serving(dead);
  });

  it('a new node replaces it, and it learns of its removal at its next start', async () => {
    const members = cluster.running();
    const leader = await cluster.leader();
    const [dead = 0, alive = 0] = members.filter((id) => id !== leader);
    const newcomer = [1, 2, 3].find((id) => !members.includes(id)) ?? 0;
    const { load, stored } = startKeyedLoad(cluster, 'dead', { clients: 6, pauseMs: 2 });
    await load.avoid(dead, newcomer);
    await cluster.kill(dead);
    rmSync(cluster.directory(newcomer), { recursive: true });
    await Promise.all([done('member', 'replace', `${dead}`, `${newcomer}`), cluster.start(newcomer, true)]);
    expect(await voters()).toEqual([leader, alive, newcomer].sort((a, b) => a - b));
    const before = cluster.lines().length;
    await cluster.start(dead);
    expect(await cluster.ended(dead)).toBe(0);
    const told = cluster
      .lines()
      .slice(before)
      .filter((line) => line.includes(`node ${dead} was removed from cluster test`));
    expect(told).toHaveLength(1);
    await load.avoid();
    await load.progress(30);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    await cluster.caughtUp();
    expect(await findMismatches(cluster, newcomer, stored)).toEqual([]);
    expect(await localItemsOf(cluster, newcomer)).toEqual(await localItemsOf(cluster, leader));
  });
});
async function finishLinearizable(recording: Recording): Promise<void> {
  const history = await recording.finish();
  const result = checkPartitioned(memcachedModel, history, ({ key }) => key, { timeLimitMs: CHECK_MS_MAX });
  if (result.verdict !== 'linearizable') {
    console.log(`key ${result.key}: after`, result.longest.slice(-10), 'none of these can follow:', result.stuck);
  }
  console.log(`${history.length} operations: ${result.verdict}`);
  expect(result.verdict).toBe('linearizable');
}

import { cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { findMismatches } from '../support/stored-data.ts';

let cluster: Cluster;
let leader: number;
let follower: number;
let other: number;

afterEach(() => cluster?.stop());
showLogOfFailure(() => cluster);
beforeEach(async () => {
  // The long timeout keeps the leader in place: a new one would not know what the follower had acknowledged.
  cluster = await startCluster({ settings: { electionTimeoutMs: 3_000 } });
  leader = await cluster.leader();
  [follower = 0, other = 0] = await cluster.followers();
});

async function write(prefix: string): Promise<Map<string, string>> {
  const items = new Map(Array.from({ length: 20 }, (_, i) => [`${prefix}${i}`, `value${i}`]));
  const client = await cluster.connect(leader);
  for (const [key, value] of items) expect(await client.set(key, value)).toBe('STORED');
  return items;
}

const warnings = () => cluster.lines().filter((line) => line.includes('has lost log entries'));

it('repairs a follower that starts from an old copy, so that its writes survive the leader', async () => {
  const directory = cluster.directory(follower);
  const copy = join(cluster.folder, 'copy');
  await cluster.kill(follower, 'SIGTERM');
  cpSync(directory, copy, { recursive: true });
  await cluster.start(follower);
  await cluster.caughtUp();
  // These writes need the follower's acknowledgment.
  await cluster.kill(other);
  const lost = await write('lost');
  // The leader keeps its majority, however long the follower takes to restart.
  await cluster.start(other);
  await cluster.caughtUp();
  await cluster.kill(follower);
  rmSync(directory, { recursive: true });
  renameSync(copy, directory);
  await cluster.start(follower);
  await cluster.caughtUp();
  await until('the warning', async () => warnings()[0]);
  expect(warnings().map((line) => JSON.parse(line))).toMatchObject([{ level: 'warn', node: leader, peer: follower }]);

  // Only the follower can win the next election, so the writes must be in its log.
  await cluster.kill(other);
  const items = new Map([...lost, ...(await write('later'))]);
  await cluster.kill(leader);
  await cluster.start(other);
  await cluster.serving(other);
  for (const id of [follower, other]) expect(await findMismatches(cluster, id, items)).toEqual([]);
});

it('logs no warning when a follower restarts with its data', async () => {
  const before = await write('before');
  await cluster.kill(follower);
  const missed = await write('missed');
  await cluster.start(follower);
  await cluster.caughtUp();
  expect(await findMismatches(cluster, follower, new Map([...before, ...missed]))).toEqual([]);
  expect(warnings()).toEqual([]);
});

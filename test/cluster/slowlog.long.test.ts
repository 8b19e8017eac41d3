import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { newClient } from '../support/client-port.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';

const FROZEN_MS = 1500;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster?.stop());

it('reports a frozen node, and the request that waited in its kernel meanwhile', async () => {
  const [id = 0] = await cluster.followers();
  const client = await newClient(cluster.node(id).clientPort);
  client.send('get warm\r\n');
  await client.reply('END\r\n');
  cluster.pause(id);
  await pause(100);
  client.send('set frozen 0 0 1\r\nx\r\n');
  await pause(FROZEN_MS);
  cluster.resume(id);
  await client.reply('STORED\r\n');

  const { requests, stalls } = JSON.parse((await cluster.command('slowlog', '--json')).stdout);
  const isLong = expect.toSatisfy((durationMs: number) => durationMs >= FROZEN_MS);
  const request = { node: id, command: 'set', key: 'frozen', client: `127.0.0.1:${client.socket.localPort}` };
  expect(requests).toContainEqual(expect.objectContaining({ ...request, cause: 'stall', durationMs: isLong }));
  expect(stalls).toContainEqual(expect.objectContaining({ node: id, durationMs: isLong }));
  expect(await cluster.metric(id, 'raftkv_stalled_seconds_total')).toBeGreaterThanOrEqual(FROZEN_MS / 1000);
  expect(await cluster.metric(id, 'raftkv_slow_request_duration_seconds_count{cause="stall"}')).toBeGreaterThan(0);
  const logLine = /the node stalled for \d{4,} ms: the process was paused/;
  await until('the stall to be logged', async () => logLine.test(cluster.log()) || undefined);
});

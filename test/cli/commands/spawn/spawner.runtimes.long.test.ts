import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import type { Logger } from '../../../../src/base/logger.ts';
import type { LineSource } from '../../../../src/cli/commands/spawn/node-output.ts';
import type { SpawnedCluster } from '../../../../src/cli/commands/spawn/spawned-cluster.ts';
import { type Spawner, startSpawner } from '../../../../src/cli/commands/spawn/spawner.ts';
import { restartDelayMs } from '../../../../src/cli/commands/spawn/supervisor.ts';
import { bundleProgram } from '../../../support/bundle.ts';
import {
  createFakeCluster,
  createManualClock,
  createQueue,
  FAKE_NODE_SCRIPT,
  type FakeCluster,
  type FakeNode,
  fakeConfig,
  type ManualClock,
} from '../../fake-cluster.ts';

let cluster: FakeCluster;
let clock: ManualClock;
let spawner: Spawner | undefined;
const lines = createQueue<LineSource & { line: string }>();
const served = createQueue<SpawnedCluster>();
let timesNoneStarts: number;
let logged: { fields: object; message: string }[];

beforeEach(async () => {
  cluster = await createFakeCluster();
  clock = createManualClock();
  logged = [];
  timesNoneStarts = 0;
});
afterEach(async () => {
  spawner?.kill();
  spawner = undefined;
  await cluster.close();
});

async function start(nodeCount: number): Promise<FakeNode[]> {
  const record = (fields: object, message: string) => void logged.push({ fields, message });
  const logger: Logger = { debug: record, info: record, warn: record, error: record };
  spawner = startSpawner({
    config: fakeConfig(nodeCount),
    script: FAKE_NODE_SCRIPT,
    argumentsFor: (nodeId) => [String(cluster.port), String(nodeId)],
    clock,
    logger,
    onLine: (line, source) => lines.push({ line, ...source }),
    onServing: (view) => served.push(view),
    onMajorityUnlisted() {},
    onAllFailedToStart: () => timesNoneStarts++,
  });
  const nodes: FakeNode[] = [];
  while (nodes.length < nodeCount) nodes.push(await cluster.started.next());
  return nodes.sort((a, b) => a.id - b.id);
}

const started = () => cluster.started.next();

async function startOne(): Promise<FakeNode> {
  const [node] = await start(1);
  if (node === undefined) throw new Error('no node started');
  return node;
}

describe('a node that exits', () => {
  it('is restarted with increasing backoff', async () => {
    let node = await startOne();
    const delays: number[] = [];
    for (let crash = 0; crash < 4; crash++) {
      node.do('exit', 3);
      const timer = await clock.timerSet.next();
      delays.push(timer.delayMs);
      timer.fire();
      node = await started();
    }
    expect(delays).toEqual([250, 500, 1000, 2000]);
    expect(node.id).toBe(1);
  });

  it('is not restarted if it was removed from the cluster, and the others stop cleanly', async () => {
    const [one, two] = await start(2);
    two?.do('send', { kind: 'removed' });
    two?.do('exit', 0);
    await two?.exited;
    one?.do('exit', 3);
    const timer = await clock.timerSet.next();
    timer.fire();
    expect((await started()).id).toBe(1);
    expect(logged.map(({ message }) => message)).toContain('node 2 was removed from the cluster; not restarting it');
    expect(clock.timers).toEqual([]);
    expect(await spawner?.stop()).toBe(true);
  });

  it('never waits longer than the maximum backoff', () => {
    expect([6, 7, 8, 100].map(restartDelayMs)).toEqual([8_000, 15_000, 15_000, 15_000]);
  });

  it('has its backoff reset after running stably', async () => {
    let node = await startOne();
    for (const expected of [250, 500]) {
      node.do('exit', 3);
      const timer = await clock.timerSet.next();
      expect(timer.delayMs).toBe(expected);
      timer.fire();
      node = await started();
    }
    clock.nowMs += 30_000;
    node.do('exit', 3);
    expect((await clock.timerSet.next()).delayMs).toBe(250);
  });

  it('is restarted after a kill, and after an unrequested exit with 0', async () => {
    let node = await startOne();
    process.kill(node.pid, 'SIGKILL');
    (await clock.timerSet.next()).fire();
    node = await started();
    node.do('exit', 0);
    (await clock.timerSet.next()).fire();
    expect((await started()).id).toBe(1);
  });

  it('has the code of its fatal error logged', async () => {
    const node = await startOne();
    node.do('send', { kind: 'fatal', code: 'WAL_DAMAGED', message: 'segment 3', remedy: 'restore it' });
    node.do('exit', 1);
    await clock.timerSet.next();
    expect(logged.at(-1)).toEqual({
      fields: { node: 1, exitCode: 1, code: 'WAL_DAMAGED', delayMs: 250 },
      message: 'node 1 exited; restarting in 250 ms',
    });
  });

  it.each([true, false])(
    'six times in a row counts as one that cannot start, unless it has listened: %s',
    async (hasListened) => {
      let node = await startOne();
      if (hasListened) node.do('send', { kind: 'listening' });
      for (let failures = 1; failures <= 6; failures++) {
        node.do('exit', 1);
        const timer = await clock.timerSet.next();
        if (failures === 6) break;
        timer.fire();
        node = await started();
      }
      expect(timesNoneStarts).toBe(hasListened ? 0 : 1);
    },
  );

  it('has its remaining output read before the restart is logged', async () => {
    const node = await startOne();
    node.do('writeToStderr', 'out of');
    node.do('writeToStderr', ' luck');
    node.do('exit', 1);
    await clock.timerSet.next();
    expect(await lines.next()).toEqual({ line: 'out of luck', nodeId: 1, stream: 'stderr' });
  });
});

describe('reloading', () => {
  it('reaches every running node', async () => {
    const nodes = await start(2);
    nodes[0]?.do('exit', 3);
    (await clock.timerSet.next()).fire();
    const again = await started();
    spawner?.reload();
    expect([await again.output.next(), await nodes[1]?.output.next()]).toEqual(['reload', 'reload']);
  });
});

describe('stopping', () => {
  it('asks every node to stop and waits until each has exited', async () => {
    const nodes = await start(3);
    const stopped = spawner?.stop();
    expect(await Promise.all(nodes.map((node) => node.output.next()))).toEqual(['stop', 'stop', 'stop']);
    expect(await stopped).toBe(true);
    await Promise.all(nodes.map((node) => node.exited));
    expect(clock.timers).toEqual([]);
  });

  it('is clean if a node has not loaded yet', async () => {
    void start(1);
    expect(await spawner?.stop()).toBe(true);
  });

  it('kills a node that does not exit in time, and reports an unclean stop', async () => {
    const node = await startOne();
    node.do('deafen');
    expect(await node.output.next()).toBe('deaf');
    const stopped = spawner?.stop();
    expect(await node.output.next()).toBe('stop');
    const patience = await clock.timerSet.next();
    expect(patience.delayMs).toBe(8_000);
    patience.fire();
    expect(await stopped).toBe(false);
    await node.exited;
  });

  it('cancels pending restarts', async () => {
    const node = await startOne();
    node.do('exit', 3);
    await clock.timerSet.next();
    expect(await spawner?.stop()).toBe(true);
    expect(clock.timers).toEqual([]);
  });

  it('can be interrupted by a kill', async () => {
    const node = await startOne();
    node.do('deafen');
    expect(await node.output.next()).toBe('deaf');
    const stopped = spawner?.stop();
    spawner?.kill();
    expect(await stopped).toBe(false);
    await node.exited;
  });
});

describe('the cluster is reported as serving', () => {
  it('when every node is serving', async () => {
    const nodes = await start(3);
    for (const node of nodes) {
      node.do('send', { kind: 'listening' });
      node.do('send', { kind: 'leaderChanged', leader: 2, term: 1 });
      node.do('send', { kind: 'serving' });
    }
    const view = await served.next();
    expect([1, 2, 3].map((id) => view.stateOf(id))).toEqual(['serving', 'serving', 'serving']);
    expect(view.leader).toBe(2);
    expect(clock.timers).toEqual([]);
    nodes[0]?.do('exit', 3);
    await expect.poll(() => view.stateOf(1)).toBe('down');
    clock.timers[0]?.fire();
    expect(view.stateOf(1)).toBe('starting');
    (await started()).do('send', { kind: 'listening' });
    nodes[1]?.do('send', { kind: 'removed' });
    await expect.poll(() => [1, 2].map((id) => view.stateOf(id))).toEqual(['waiting', 'removed']);
  });

  it('shortly after a majority is serving, if the others are slow', async () => {
    const [first, second] = await start(3);
    for (const node of [first, second]) {
      // Events arrive in this order if a quorum forms before the last port is open.
      node?.do('send', { kind: 'serving' });
      node?.do('send', { kind: 'listening' });
    }
    const patience = await clock.timerSet.next();
    expect(patience.delayMs).toBe(1_500);
    patience.fire();
    const view = await served.next();
    expect([1, 2, 3].map((id) => view.stateOf(id))).toEqual(['serving', 'serving', 'starting']);
  });
});

describe('a spawner that is killed', () => {
  it('leaves no node behind', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-spawner-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const program = join(folder, 'spawner-process.mjs');
    await bundleProgram(fileURLToPath(new URL('./spawner-process.ts', import.meta.url)), program);
    const args = [program, String(cluster.port), FAKE_NODE_SCRIPT];
    const process_ = spawn(process.execPath, args, { stdio: 'ignore' });
    const nodes = [await started(), await started(), await started()];
    process_.kill('SIGKILL');
    await Promise.all(nodes.map((node) => node.exited));
    expect(nodes.map((node) => node.id).sort()).toEqual([1, 2, 3]);
  });
});

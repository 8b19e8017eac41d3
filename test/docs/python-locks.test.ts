/** Checks how long a lock of examples/raftkv.py waits, and that an operator can find it. */
import { execFile, spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, startCluster, untilHighestLevel } from '../support/cluster.ts';

const hasPython = spawnSync('python3', ['-c', 'import ssl, sys; assert sys.version_info >= (3, 9)']).status === 0;
if (!hasPython) console.warn('skipped: no Python 3.9 or later on this machine');

let cluster: Cluster;

function python(code: string) {
  const connection = `from raftkv import *\nstore = Store(['127.0.0.1:${cluster.node(1).httpPort}'], timeout=120)`;
  const cwd = resolve(import.meta.dirname, '../../examples');
  const running = promisify(execFile)('python3', ['-B', '-c', `${connection}\n${code}`], { cwd });
  onTestFinished(() => void running.child.kill('SIGKILL'));
  return running;
}

describe.skipIf(!hasPython)('a Python lock', () => {
  beforeAll(async () => {
    cluster = await startCluster({ httpOrigins: [] });
    await untilHighestLevel(cluster);
  });
  afterAll(() => cluster?.stop());

  it.each([0, 0.2])('is taken if it is free, and times out otherwise, with wait=%s', async (wait) => {
    const trying = python(`
with store.lock('tried', ttl=600, wait=${wait}):
    print('held')
    with store.lock('tried', ttl=600, wait=${wait}): pass`);
    await expect(trying).rejects.toMatchObject({ stdout: 'held\n', stderr: expect.stringContaining('TimeoutError') });
  });

  it('waits until the key is free', async () => {
    const { stdout } = await python(`
store.set('busy', 'other', ttl=1)
with store.lock('busy', ttl=600, value='waiter'):
    print(next(store.follow('busy'))['busy'].value)`);
    expect(stdout).toContain('waiter');
  });

  it.each(['0', 'math.inf'])('reports an outage instead of contention with wait=%s', async (wait) => {
    const trying = python(`
import socket
refusing = socket.socket()
refusing.bind(('127.0.0.1', 0))
with Store(['%s:%d' % refusing.getsockname()], timeout=0.1).lock('a', ttl=5, wait=${wait}): pass`);
    await expect(trying).rejects.toThrow('RaftkvError: NOT_DONE');
  });

  it('is listed two lines above its label, without knowing its prefix', async () => {
    await python(`import os\nwith store.lock('shop:stuck', ttl=600): os._exit(0)`);
    const { stdout } = await cluster.command('cli', 'list');
    expect(stdout).toMatch(/^shop:stuck: .*\n.*\n.*a lock held by an unnamed holder/m);
  });
});

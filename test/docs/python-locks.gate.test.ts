/** Checks how long a lock of examples/raftkv.py waits, and that an operator can find it. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { hasPython, type PythonRun, runPython } from '../support/python.ts';

let cluster: Cluster;

/** `on_wait` is called whenever a waiting request has been sent. */
function python(code: string): PythonRun {
  const prelude = `
import raftkv, signal
from raftkv import *
nodes = ${JSON.stringify(cluster.nodes.map(({ host, httpPort }) => `${host}:${httpPort}`))}
store = Store(nodes[:1], timeout=120)
on_wait, wait_until_readable = lambda: None, raftkv._wait_until_readable
raftkv._wait_until_readable = lambda *args: (on_wait(), wait_until_readable(*args))`;
  return runPython(`${prelude}\n${code}`, cluster.folder);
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

  it('states how long it has waited in each repeated request', async () => {
    const { stdout } = await python(`
raftkv.LOCK_REQUEST_SECONDS, ages = 0.1, []
attempt = store._attempt
store._attempt = lambda *args: ages.extend(re.findall('waitedMs=([0-9]+)', args[2])) or attempt(*args)
on_wait = lambda: len(ages) == 4 and store.delete('aged')
store.set('aged', 'other')
with store.lock('aged', ttl=600): print(int(ages[3]))`);
    expect(Number(stdout)).toBeGreaterThan(250);
  });

  it('is valid after a wait that was longer than its TTL', async () => {
    const { stdout } = await python(`
monotonic = time.monotonic
def on_wait(): time.monotonic = lambda: monotonic() + 1000
with store.lock('late', ttl=600) as held: print(held.is_held())`);
    expect(stdout).toBe('True\n');
  });

  it('does not wait behind itself after a lost response', async () => {
    const { stdout } = await python(`
def on_wait():
    print('request')
    while not store.get('lost'): pass
    raise ConnectionResetError()
with store.lock('lost', ttl=600) as held: print(held.is_held(), held.token == int(store.get('lost').cas))`);
    expect(stdout).toBe('request\nTrue True\n');
  });

  it('counts its TTL from the first copy of a resent request', async () => {
    const { stdout } = await python(`
monotonic = time.monotonic
def on_wait():
    while not store.get('resent'): pass
    time.monotonic = lambda: monotonic() + 250
    raise ConnectionResetError()
post = store._post
store._post = lambda path, operations: print(path, operations[-1]['op']) or post(path, operations)
with store.lock('resent', ttl=600) as held: print(held.is_held())`);
    expect(stdout).toBe('/transactions touch\nTrue\n');
  });

  it.each([
    ['its label is too large for the queue', '', `'x' * 5000`],
    ['every waiting request fails', 'def on_wait(): raise ConnectionResetError()', `'waiter'`],
  ])('polls if %s', async (_, setUp, label) => {
    const { stdout } = await python(`${setUp}
store.set('polled', 'other', ttl=1)
with store.lock('polled', ttl=600, value=${label}) as held: print(held.is_held())`);
    expect(stdout).toBe('True\n');
  });

  it('closes its waiting request on Ctrl-C', async () => {
    const { stdout } = await python(`
def interrupt(sock, seconds): raise KeyboardInterrupt(sock)
raftkv._wait_until_readable = interrupt
store.set('interrupted', 'other')
try: store.lock('interrupted', ttl=600).__enter__()
except KeyboardInterrupt as error: print(error.args[0].fileno())`);
    expect(stdout).toBe('-1\n');
  });

  it('leaves a node that freezes during the wait', async () => {
    const [frozen = 0] = await cluster.followers();
    onTestFinished(() => cluster.resume(frozen));
    const { stdout } = await python(`
raftkv.LOCK_REQUEST_SECONDS = 0.1
raftkv._random.choice = lambda _: nodes[${frozen - 1}]
store = Store(nodes, timeout=120)
store.set('frozen', 'other', ttl=2)
on_wait = lambda: os.kill(${cluster.pid(frozen)}, signal.SIGSTOP)
with store.lock('frozen', ttl=600) as held: print(held.is_held())`);
    expect(stdout).toBe('True\n');
  });

  it('reports an outage instead of contention if the majority is lost during the wait', async () => {
    onTestFinished(() => {
      for (const id of [2, 3]) cluster.resume(id);
    });
    const waiting = python(`
store.set('outage', 'other')
def on_wait():
    for pid in ${cluster.pid(2)}, ${cluster.pid(3)}: os.kill(pid, signal.SIGSTOP)
    raftkv.NODE_TIMEOUT_SECONDS = store._timeout = 0.2
raftkv.LOCK_REQUEST_SECONDS = 0.1
store.lock('outage', ttl=600, wait=60).__enter__()`);
    await expect(waiting).rejects.toThrow('RaftkvError: NOT_DONE');
  });

  it('is listed two lines above its label, without knowing its prefix', async () => {
    await python(`import os\nwith store.lock('shop:stuck', ttl=600): os._exit(0)`);
    const { stdout } = await cluster.command('cli', 'list');
    expect(stdout).toMatch(/^shop:stuck: .*\n.*\n.*a lock held by an unnamed holder/m);
  });
});

/** Checks that examples/raftkv.py is safe across a fork, with and without TLS. */
import { execFile, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

const canFork =
  spawnSync('python3', ['-c', 'import os, ssl, sys; assert os.fork and sys.version_info >= (3, 9)']).status === 0;
const hasGunicorn = spawnSync('gunicorn', ['--version']).status === 0;
const hasGevent = spawnSync('/usr/bin/python3', ['-c', 'import gevent']).status === 0;
if (!hasGevent) console.warn('skipped: no gevent on this machine');
if (!canFork) console.warn('skipped: no Python 3.9 or later that can fork on this machine');
if (!hasGunicorn) console.warn('skipped: no gunicorn on this machine');

const TLS = `
tls = ssl.create_default_context(cafile='certs/ca.crt')
tls.load_cert_chain('certs/client.crt', 'certs/client.key')
options = dict(tls=tls, user='${USER}', password='${PASSWORD}')`;

const setUp = (secure: boolean, nodes: readonly string[]) => `
import multiprocessing, os, pickle, random, signal, ssl, sys, threading, time
import raftkv
# A slow machine must not cause a reconnect.
raftkv.NODE_TIMEOUT_SECONDS = raftkv.STREAM_IDLE_SECONDS_MAX = raftkv.FORK_WAIT_SECONDS_MAX = 120
${secure ? TLS : 'options = {}'}
nodes = ${JSON.stringify(nodes)}
store = raftkv.Store(nodes, timeout=120, **options)
Pool = multiprocessing.get_context('fork').Pool
connects = []
sys.addaudithook(lambda event, args: event == 'socket.connect' and connects.append(args[1]))

def in_child(work, fork=os.fork):
    """The child exits normally, so it leaves its with blocks and runs its finalizers."""
    pid = fork()
    if pid == 0:
        signal.alarm(60)
        work()
        sys.exit()
    assert os.waitpid(pid, 0)[1] == 0
`;

const WEB_APPLICATION = `
from prelude import store
for first in range(0, 400, 40):
    store.commit([{'op': 'set', 'key': f'web:{i}', 'value': f'user{i}'} for i in range(first, first + 40)])

def app(environ, start):
    item = store.get('web:' + environ['PATH_INFO'][1:])
    start('200 OK', [])
    return [item.value.encode()]
`;

describe.skipIf(!canFork).each([false, true])('a forked Python process (TLS: %s)', (secure) => {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await startCluster({ secure, httpOrigins: [] });
    await untilHighestLevel(cluster);
    const nodes = [1, 2, 3].map((id) => `127.0.0.1:${cluster.node(id).httpPort}`);
    writeFileSync(join(cluster.folder, 'prelude.py'), setUp(secure, nodes));
  });
  afterAll(() => cluster?.stop());

  function start(command: string, args: readonly string[]) {
    const examples = resolve(import.meta.dirname, '../../examples');
    const env = { ...process.env, PYTHONPATH: examples, PYTHONDONTWRITEBYTECODE: '1', PYTHONUNBUFFERED: '1' };
    const running = promisify(execFile)(command, args, { cwd: cluster.folder, env });
    const ended = running.catch(() => {});
    onTestFinished(async () => {
      // Unlike SIGKILL, this lets gunicorn and a Pool stop their workers.
      running.child.kill('SIGINT');
      await ended;
    });
    return running;
  }

  const python = async (code: string) =>
    (await start('python3', ['-c', `from prelude import *\n${code}`])).stdout.trimEnd().split('\n');

  it.skipIf(!hasGunicorn)('gives each user their own session under gunicorn --preload', async () => {
    writeFileSync(join(cluster.folder, 'web.py'), WEB_APPLICATION);
    const { child } = start('gunicorn', ['--preload', '--workers=4', '--timeout=0', '--bind=127.0.0.1:0', 'web:app']);
    let log = '';
    child.stderr?.on('data', (text) => (log += text));
    const url = await until('gunicorn', async () => /Listening at: (\S+) /.exec(log)?.[1]);
    let correct = 0;
    const browse = async (first: number) => {
      for (let i = first; i < 400; i += 8) if ((await (await fetch(`${url}/${i}`)).text()) === `user${i}`) correct++;
    };
    await Promise.all(Array.from({ length: 8 }, (_, i) => browse(i)));
    expect(correct).toBe(400);
  });

  it('reads its own keys and counts each write in a multiprocessing pool', async () => {
    const lines = await python(`
for i in range(4): store.set(f'session:{i}', f'user{i}')
def work(i):
    random.seed(1)
    store.sum('workers')
    return sum(store.get(f'session:{i}').value == f'user{i}' for _ in range(50))
with Pool(4) as pool: print(sum(pool.map(work, range(4))), store.get('workers').value)`);
    expect(lines).toEqual(['200 4']);
  });

  it.each([
    ['os.fork', 'fork = os.fork'],
    ["a fork without Python's hooks", 'import ctypes; fork = ctypes.PyDLL(None).fork'],
    ["a fork that reuses an ancestor's pid", 'fork = os.fork; os.getpid = lambda: 7'],
  ])("opens one connection, and leaves its parent's usable, after %s", async (_, defineFork) => {
    const lines = await python(`${defineFork}
store = raftkv.Store(nodes[:1], timeout=120, **options)
store.set('a', 'value')
def read():
    connects.clear()
    print(store.get('a').value, store.get('a').value, len(connects))
in_child(lambda: (read(), in_child(read, fork), read()), fork)
read()`);
    expect(lines).toEqual([1, 1, 0, 0].map((connects) => `value value ${connects}`));
  });

  it('chooses its own node, even if the application seeds its random numbers', async () => {
    const lines = await python(`
store.get('a')
for _ in range(20): in_child(lambda: (random.seed(1), store.get('a'), print(connects[-1]), os._exit(0)))`);
    expect(new Set(lines).size).toBeGreaterThan(1);
  });

  it("neither holds nor releases its parent's lock, even if the renewal thread held a mutex", async () => {
    const lines = await python(`
def fork_with_mutex():
    held._ended._cond.acquire()
    pid = os.fork()
    if pid: held._ended._cond.release()
    return pid
def child():
    print(held.is_held())
    try: held.commit([{'op': 'sumup', 'key': 'fenced'}])
    except raftkv.RaftkvError as error: print(error.code)
    with store.lock('lock:child', ttl=600) as own: print(own.is_held())
with store.lock('lock:parent', ttl=600) as held:
    in_child(child, fork_with_mutex)
    held.commit([{'op': 'sumup', 'key': 'fenced'}])
    print(held.is_held(), store.get('fenced').value)
print(store.get('lock:parent'), store.get('lock:child'))`);
    expect(lines).toEqual(['False', 'LOCK_LOST', 'True', 'True 1', 'None None']);
  });

  it.skipIf(!hasGevent)("lets its killed parent's lock expire under gevent", async () => {
    const code = `
from gevent import monkey; monkey.patch_all()
from prelude import *
def child():
    deadline = time.monotonic() + 60
    while store.get('lock:gevent') and time.monotonic() < deadline: time.sleep(0.1)
    print(store.get('lock:gevent'))
with store.lock('lock:gevent', ttl=3):
    multiprocessing.get_context('fork').Process(target=child).start()
    os._exit(0)`;
    expect((await start('/usr/bin/python3', ['-c', code])).stdout).toBe('None\n');
  });

  it("continues or drops a subscription without disturbing its parent's stream", async () => {
    const lines = await python(`
store.set('color', 'blue')
changes = store.follow('color')
next(changes)
store.set('color', 'green')
def read():
    connects.clear()
    print(next(changes)['color'].value, len(connects))
in_child(read)
in_child(changes.close)
read()
store.set('color', 'red')
read()`);
    expect(lines).toEqual(['green 1', 'green 0', 'red 0']);
  });

  it('works although other threads were connecting and reading during the fork', async () => {
    const lines = await python(`
store.set('busy', 'value')
done = threading.Event()
def keep_busy():
    while not done.is_set(): store.get('other'), raftkv.Store(nodes, timeout=120, **options).get('other')
threads = [threading.Thread(target=keep_busy, daemon=True) for _ in range(3)]
for thread in threads: thread.start()
for _ in range(50): in_child(lambda: (print(store.get('busy').value), os._exit(0)))
done.set()
for thread in threads: thread.join()`);
    expect(lines).toEqual(Array(50).fill('value'));
  });

  it.each(["store.get('a')", "next(store.follow('a'))"])(
    'inherits no mutex that %s holds while it connects',
    async (call) => {
      const lines = await python(`
mutex, connecting = threading.Lock(), threading.Event()
def resolve_slowly(event, args):
    if event == 'socket.getaddrinfo':
        with mutex: connecting.set(), time.sleep(0.2)
sys.addaudithook(resolve_slowly)
threading.Thread(target=lambda: ${call}).start()
connecting.wait()
in_child(lambda: print(mutex.locked()))`);
      expect(lines).toEqual(['False']);
    },
  );

  it('starts while another thread waits for a lock on a new connection', async () => {
    const lines = await python(`
raftkv.LOCK_REQUEST_SECONDS = raftkv.FORK_WAIT_SECONDS_MAX = 3000
def wait():
    with raftkv.Store(nodes, timeout=120, **options).lock('lock:awaited', ttl=600): print('acquired')
with store.lock('lock:awaited', ttl=600):
    sent, wait_until_readable = threading.Event(), raftkv._wait_until_readable
    raftkv._wait_until_readable = lambda *args: (sent.set(), wait_until_readable(*args))
    threading.Thread(target=wait).start()
    sent.wait()
    store.set('meanwhile', '1')
    in_child(lambda: (print('forked'), os._exit(0)))`);
    expect(lines).toEqual(['forked', 'acquired']);
  });

  it('passes an error to its parent with all details', async () => {
    const lines = await python(`
def work(): store.commit([{'op': 'replace', 'key': 'missing', 'value': 'x'}])
with Pool(1) as pool:
    for call in work, lambda: pool.apply(work):
        try: call()
        except raftkv.RaftkvError as error:
            # Fails at once where the pool would hang.
            pickle.loads(pickle.dumps(error))
            print(error.code, error.operation['key'], error.reason, error)`);
    expect(lines).toEqual([expect.stringMatching(/^NOT_COMMITTED missing /), lines[0]]);
  });
});

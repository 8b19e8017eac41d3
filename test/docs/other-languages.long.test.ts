/** Runs docs/guides/other-languages.md and examples/raftkv.py against real nodes, together with Node.js clients. */
import { execFile } from 'node:child_process';
import { appendFileSync, copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect, currentLeader, lock, type RaftkvClient, tryLock } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { hasPython } from '../support/python.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

const root = resolve(import.meta.dirname, '../..');
const guide = readFileSync(join(root, 'docs/guides/other-languages.md'), 'utf8');
/** The start of the first program, all of which http-recipes.gate.test.ts runs. */
const [plainConnection = ''] = /^from raftkv [\s\S]*?^store = .*\n/m.exec(guide) ?? [];
const played = [...guide.matchAll(/^```python played\n([\s\S]*?)^```$/gm)].map(([, code = '']) => code);
const secureConnection = played.find((code) => code.includes('tls=tls')) ?? '';
const examples = played.filter((code) => code !== secureConnection);
const client = readFileSync(join(root, 'examples/raftkv.py'), 'utf8');
const [, docstringExamples = ''] = /^class Store:\n.*\n([\s\S]*?)^ {4}"""$/m.exec(client) ?? [];

const KILLS = 10;
const TIMEOUT_SECONDS = 120;

let cluster: Cluster;
let isSecure: boolean;
showLogOfFailure(() => cluster);

function useCluster(secure: boolean): void {
  beforeAll(async () => {
    isSecure = secure;
    cluster = await startCluster({ secure, httpOrigins: [] });
    await untilHighestLevel(cluster);
    const code = (secure ? secureConnection : plainConnection).replace(
      /1521([123])/g,
      (_, id) => `${cluster.node(Number(id)).httpPort}`,
    );
    writeFileSync(join(cluster.folder, 'connection.py'), code.replace(/\)\n$/, `, timeout=${TIMEOUT_SECONDS})\n`));
    copyFileSync(join(root, 'examples/raftkv.py'), join(cluster.folder, 'raftkv.py'));
  });
  afterAll(() => cluster?.stop());
}

function newClient(): RaftkvClient {
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const tls = isSecure ? { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') } : undefined;
  const store = connect({
    nodes: cluster.addresses,
    user: USER,
    password: PASSWORD,
    tls,
    timeoutMs: TIMEOUT_SECONDS * 1000,
  });
  onTestFinished(() => store.close());
  return store;
}

function python(code: string) {
  const running = promisify(execFile)('python3', ['-c', `from connection import *\n${code}`], {
    cwd: cluster.folder,
    env: { ...process.env, RAFTKV_PASSWORD: PASSWORD },
  });
  onTestFinished(async () => {
    running.child.kill('SIGKILL');
    await running.catch(() => {});
  });
  return running;
}

async function runGuide(): Promise<void> {
  const code = examples.join('') + docstringExamples.replace(/^ {8}/gm, '');
  const printed = [...code.matchAll(/print\(.* # (.+)$/gm)].map(([, line]) => `${line}\n`);
  expect(await python(code)).toEqual({ stdout: printed.join(''), stderr: '' });
  expect((await newClient().getItem('session:42'))?.ttlSeconds).toBeGreaterThan(0);
}

describe.skipIf(!hasPython)('Python', () => {
  useCluster(false);

  it('runs the examples of the guide and the docstring', runGuide);

  it('holds a lock that Node.js and undo recognize, and cannot write after losing it', async () => {
    const store = newClient();
    const since = new Date().toISOString();
    const holder = python(`
with store.lock('job:lock', ttl=600, value='wörker 7') as held:
    held.commit([{'op': 'set', 'key': 'job:data', 'value': 'first'}])
    input()
    held.commit([{'op': 'set', 'key': 'job:data', 'value': 'late'}])`);
    await until('the first write', async () => (await store.get('job:data')) ?? undefined);
    expect(await cluster.command('undo', '--since', since, '--prefix', 'job:', '--apply')).toMatchObject({ code: 0 });
    expect(await currentLeader(store, 'job:lock')).toBe('wörker 7');
    expect(await tryLock(store, 'job:lock', { ttlSeconds: 600 })).toBeNull();
    await store.delete('job:lock');
    await lock(store, 'job:lock', { ttlSeconds: 600, value: 'node' });
    holder.child.stdin?.end('\n');
    await expect(holder).rejects.toThrow('LOCK_LOST');
    expect([await store.get('job:data'), await currentLeader(store, 'job:lock')]).toEqual([null, 'node']);
    await expect(python(`with store.lock('job:lock', ttl=5, wait=0.2): pass`)).rejects.toThrow('TimeoutError');
  });

  it('renews a lock', async () => {
    const store = newClient();
    // Takes the lock again if a slow machine has lost it.
    python(`
import time
while True:
    with store.lock('lock:renewed', ttl=3) as held:
        time.sleep(3.5)
        if held.is_held():
            held.commit([{'op': 'set', 'key': 'outlived', 'value': str(held.token)}])
            break`).catch(() => {});
    await expect.poll(() => store.get('outlived'), { timeout: TIMEOUT_SECONDS * 1000 }).toMatch(/^\d+$/);
  });

  it('applies each write once although its first response is lost', async () => {
    const { stdout } = await python(`
from http.client import HTTPConnection
send, seen = HTTPConnection.request, set()
def lose_first_response(connection, *request, **options):
    send(connection, *request, **options)
    if request[0] != 'GET' and request[:3] not in seen:
        seen.add(request[:3])
        connection.getresponse().read()
        raise ConnectionResetError()
HTTPConnection.request = lose_first_response
store.sum('once')
store.transact(['once'], lambda _: [{'op': 'incr', 'key': 'once', 'by': 10}])
with store.lock('lock:once', ttl=600, wait=0) as held:
    held.commit([{'op': 'incr', 'key': 'once', 'by': 100}])
try:
    store.commit([{'op': 'add', 'key': 'once', 'value': '0'}])
except Exception as error:
    print(store.get('once').value, store.get('lock:once'), error.reason)`);
    expect(stdout).toBe('111 None notStored\n');
  });

  it('keeps the outcome of its work if all nodes stop before the release', async () => {
    const holder = python(`
with store.lock('lock:outage', ttl=600):
    open('working', 'w').close()
    input()
    store._timeout = 0
print('done')`);
    await until('the work to start', async () => existsSync(join(cluster.folder, 'working')) || undefined);
    await Promise.all(cluster.running().map((id) => cluster.kill(id)));
    holder.child.stdin?.end('\n');
    expect(await holder).toEqual({ stdout: 'done\n', stderr: '' });
  });
});

/** Both sides append to one file, whose order shows an overlap without trusting the store or a clock. */
const record = (line: string) => appendFileSync(join(cluster.folder, 'journal'), `node ${line}\n`);
const journal = (pattern: RegExp) =>
  readFileSync(join(cluster.folder, 'journal'), 'utf8')
    .split('\n')
    .filter((line) => pattern.test(line));

async function holdOnce(store: RaftkvClient): Promise<void> {
  const held = await lock(store, 'lock:shared', { ttlSeconds: 60 });
  record(`enter ${held.token}`);
  const turns = `${Number(await store.get('turns:a')) + 1}`;
  await held.transact(async (transaction) => {
    for (const key of ['turns:a', 'turns:b']) transaction.set(key, turns);
  });
  record(`exit ${held.token}`);
  await held.release();
}

async function countOnce(store: RaftkvClient): Promise<void> {
  await store.incr('count');
  record('count');
  await setTimeout(5);
}

/** Fails if a side is starved. Two steps prove that one has started after this call. */
async function untilAllAdvance(): Promise<void> {
  const steps = [/node exit/, /python exit/, /node count/, /python count/, /python saw/];
  const targets = steps.map((step) => [step, journal(step).length + 2] as const);
  for (const [step, count] of targets) await until(step.source, async () => journal(step).length >= count || undefined);
}

async function killNodes(): Promise<void> {
  await untilAllAdvance();
  for (let kill = 0; kill < KILLS; kill++) {
    await cluster.kill(kill % 2 === 0 ? await cluster.leader() : 1 + (kill % 3));
    await untilAllAdvance();
    await cluster.heal();
  }
}

describe.skipIf(!hasPython)('Python with TLS and passwords', () => {
  useCluster(true);

  it('runs the examples of the guide and the docstring', runGuide);

  it.each([
    ['ACCESS_REFUSED', `tls=tls, user='${USER}', password='wrong'`],
    ['TLS_REFUSED', 'tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)'],
  ])('reports %s instead of retrying', async (code, options) => {
    await expect(python(`Store(nodes, ${options}).get('a')`)).rejects.toThrow(code);
    await expect(python(`next(Store(nodes, ${options}).follow('a'))`)).rejects.toThrow(code);
  });

  it('shares a lock and a counter with Node.js through ten node kills', async () => {
    const store = newClient();
    await Promise.all([store.set('turns:a', '0'), store.set('turns:b', '0')]);
    record('start');
    const worker = python(readFileSync(join(import.meta.dirname, 'other-languages-worker.py'), 'utf8'));
    worker.child.stderr?.on('data', console.error);
    let isStopping = false;
    const loops = [holdOnce, holdOnce, countOnce].map(async (step) => {
      const client = newClient();
      while (!isStopping) await step(client);
    });
    const killing = killNodes().finally(() => {
      isStopping = true;
      worker.child.stdin?.end();
    });
    const [{ stderr }] = await Promise.all([worker, killing, ...loops]);
    expect(stderr).toBe('');

    const entries = journal(/enter/);
    expect(journal(/enter|exit/)).toEqual(entries.flatMap((line) => [line, line.replace('enter', 'exit')]));
    const tokens = entries.map((line) => Number(line.split(' ')[2]));
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    expect(await store.get('turns:a')).toBe(`${entries.length}`);
    expect(await store.get('count')).toBe(`${journal(/count/).length}`);
    const seen = journal(/saw/).map((line) => Number(line.split(' ')[2]));
    expect(journal(/saw/)).toEqual(seen.sort((a, b) => a - b).map((turns) => `python saw ${turns} ${turns}`));
    console.info(
      [/node exit/, /python exit/, /count/].map((step) => `${step.source}: ${journal(step).length}`).join(', '),
    );
  });
});

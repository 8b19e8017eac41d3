// Uses an installed raftkv as a developer on Windows would. The arguments are nine free ports.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import { connect, startCluster } from 'raftkv';

process.chdir(import.meta.dirname);
const BIN = 'node_modules/raftkv/bin/raftkv.js';
const TIMEOUT_MS = 120_000;
/** Wine rejects a socket write of more than 1,024 buffers with EMSGSIZE. */
const READS_PER_BATCH = 100;
/** Only a console can deliver Ctrl-C, so this module raises its event when standard input has data. */
const CTRL_C_ON_INPUT = "data:text/javascript,process.send||process.stdin.once('data',()=>process.emit('SIGINT'))";

const ports = process.argv.slice(2).map(Number);
const nodes = [1, 2, 3].map((id) => {
  const [clientPort, peerPort, adminPort] = ports.splice(0, 3);
  return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
});
const acknowledged = [];
let writeCount = 0;
/** The running `raftkv spawn`, its parsed log lines, and a client of its cluster. */
let spawner;
let log = [];
let store;

const raftkv = (...args) => promisify(execFile)(process.execPath, [BIN, ...args]);
const logged = (pattern) => log.filter(({ msg }) => pattern.test(msg));
const childPids = () => [
  ...new Map(log.filter(({ nodePid }) => nodePid).map(({ msg, nodePid }) => [msg, nodePid])).values(),
];

function isRunning(pid) {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

async function until(what, condition) {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!condition()) {
    assert(performance.now() < deadline, `timed out waiting for ${what}`);
    await setTimeout(20);
  }
}

async function start() {
  const lines = [];
  log = lines;
  spawner = spawn(process.execPath, ['--import', CTRL_C_ON_INPUT, BIN, 'spawn']);
  createInterface({ input: spawner.stdout }).on('line', (line) => lines.push(JSON.parse(line)));
  spawner.stderr.on('data', (text) => lines.push({ msg: `${text}` }));
  await until('the nodes and the archiver', () => logged(/^(serving|started)$/).length >= 4);
  await raftkv('status', '--wait');
  store = connect({ nodes: nodes.map(({ clientPort }) => `127.0.0.1:${clientPort}`), timeoutMs: TIMEOUT_MS });
}

/** Writes until the client is closed. */
async function keepWriting(client) {
  try {
    for (;;) {
      const key = `key:${writeCount++}`;
      await client.set(key, `value of ${key}`);
      acknowledged.push(key);
      await setTimeout(10);
    }
  } catch (error) {
    log.push({ msg: `a writer ended with ${error.code}` });
  }
}

function moreWrites() {
  const target = acknowledged.length + 200;
  return until('more writes', () => acknowledged.length >= target);
}

async function checkAcknowledged() {
  for (let start = 0; start < acknowledged.length; start += READS_PER_BATCH) {
    const keys = acknowledged.slice(start, start + READS_PER_BATCH);
    assert.deepEqual(
      await Promise.all(keys.map((key) => store.get(key))),
      keys.map((key) => `value of ${key}`),
    );
  }
}

const steps = {
  async 'starts three nodes and the archiver'() {
    writeFileSync(
      'cluster.json',
      JSON.stringify({ cluster: 'wine', dataDir: 'data', archive: { dir: 'archive' }, nodes }),
    );
    await start();
    assert.deepEqual(logged(/chmod/), []);
  },

  async 'refuses a second process on a locked directory'() {
    await assert.rejects(raftkv('archive', 'run'), { stderr: /DATA_DIR_LOCKED/ });
  },

  async 'restarts a killed leader without waiting for its lock'() {
    for (let i = 0; i < 8; i++) void keepWriting(store);
    await moreWrites();
    const { node } = logged(/^this node is the leader$/).at(-1);
    process.kill(log.findLast((line) => line.node === node && line.nodePid).nodePid, 'SIGKILL');
    await until('the restart', () => logged(/^serving$/).length > nodes.length);
    await moreWrites();
    assert.deepEqual(logged(/was last used by/), []);
  },

  async 'keeps every acknowledged write when everything is killed'() {
    const pids = [...childPids(), spawner.pid];
    for (const pid of pids) process.kill(pid, 'SIGKILL');
    await store.close();
    await until('the processes to exit', () => !pids.some(isRunning));
    await start();
    await checkAcknowledged();
    assert.deepEqual(logged(/was last used by/), []);
  },

  async 'undoes a change'() {
    await store.set('setting', 'right');
    await store.set('setting', 'wrong');
    const { stdout } = await raftkv('changes', 'setting');
    const change = stdout.match(/^\d+\.\d+/gm).at(-1);
    await raftkv('undo', '--change', change, '--apply');
    assert.equal(await store.get('setting'), 'right');
  },

  async 'saves a backup, and stops gracefully on Ctrl-C'() {
    await raftkv('snapshot', 'save', 'backup.snapshot');
    await store.close();
    spawner.stdin.write('\n');
    assert.deepEqual(await once(spawner, 'close'), [0, null]);
    assert.equal(logged(/^stopped$/).length, 4);
    assert.deepEqual(childPids().filter(isRunning), []);
  },

  async 'restores the backup'() {
    rmSync('data', { recursive: true });
    await raftkv('snapshot', 'restore', 'backup.snapshot');
    await start();
    await checkAcknowledged();
    await store.close();
  },

  async 'stops the nodes gracefully when the spawner is killed'() {
    spawner.kill('SIGKILL');
    await until('the nodes to exit', () => !childPids().some(isRunning));
    const lock = 'data/node-1/LOCK';
    assert.equal(JSON.parse(readFileSync(join(lock, readdirSync(lock)[0]), 'utf8')).state, 'released');
  },

  async 'pauses and restarts a node of startCluster()'() {
    const cluster = await startCluster();
    const leader = await cluster.leader();
    await cluster.pause(leader);
    assert.notEqual(await cluster.leader(), leader);
    await cluster.connect({ timeoutMs: TIMEOUT_MS }).set('a', 'hello');
    await cluster.resume(leader);
    const direct = connect({ nodes: [cluster.addresses[leader - 1]], timeoutMs: TIMEOUT_MS });
    assert.equal(await direct.get('a'), 'hello');
    await cluster.restart(leader);
    assert.equal(await direct.get('a'), 'hello');
    await direct.close();
    await cluster.close();
    assert(!existsSync(dirname(cluster.configFile)));
  },

  async 'removes the data of startCluster() when the application is killed'() {
    const program = `const cluster = await (await import('raftkv')).startCluster();
      await cluster.pause(1);
      console.log(cluster.configFile);`;
    const application = spawn(process.execPath, ['--input-type=module', '-e', program]);
    const [configFile] = await once(createInterface({ input: application.stdout }), 'line');
    assert(existsSync(configFile));
    application.kill('SIGKILL');
    await until('the data to be removed', () => !existsSync(dirname(configFile)));
  },

  async 'creates and replaces configuration files and keys'() {
    await raftkv('init', '--hosts', 'a', '--tls', '--out', 'other.json');
    await assert.rejects(raftkv('init', '--hosts', 'a', '--tls', '--out', 'other.json'), { stderr: /FILE_IN_THE_WAY/ });
    const certs = ['certs', '--config', 'other.json', '--out', 'new/certs'];
    await raftkv(...certs);
    const key = readFileSync('new/certs/ca.key', 'utf8');
    await raftkv(...certs, '--new-authority');
    assert.notEqual(readFileSync('new/certs/ca.key', 'utf8'), key);
    assert.equal(readdirSync('new/certs').length, 8);
  },

  async 'refuses to create production bundles'() {
    await assert.rejects(raftkv('init', '--production', '--hosts', 'a,b,c'), { stderr: /PLATFORM_UNSUPPORTED/ });
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    console.log(`${Math.round(performance.now() / 1000)} s: ${name}`);
    await step();
  }
  console.log(`passed on ${process.platform}, with ${acknowledged.length} acknowledged writes`);
} catch (error) {
  console.log(error);
  for (const line of log.slice(-60)) console.log(JSON.stringify(line));
  process.exit(1);
}

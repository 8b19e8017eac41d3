import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilAllVote } from '../support/cluster.ts';
import { installPackages } from '../support/install-packages.ts';

/**
 * Runs the frameworks' own store test suites with the packed package against three nodes. Keyv's suite is on npm. The
 * suites of unstorage and express-session exist only in their repositories: set `RAFTKV_SUITES` to a directory that
 * contains clones named `unstorage` and `session`.
 */
const SUITES = process.env['RAFTKV_SUITES'];
const PACKAGES = [
  'keyv@5.6.0',
  '@keyv/test-suite@2.1.2',
  'unstorage@1.17.6',
  'express@5.3.0',
  'express-session@1.19.0',
  'express-rate-limit@8.7.6',
];
/** Dependencies of express-session's test suite. */
const MOCHA = ['mocha@10.8.2', 'supertest@6.3.4', 'cookie-parser@1.4.7', 'after@0.8.2'];

const PREAMBLE = `
import * as test from 'vitest';
import { connect } from 'raftkv';
const client = connect({ nodes: process.env.NODES.split(',') });
test.afterAll(() => client.close());
`;
const KEYV = `${PREAMBLE}
import { Keyv } from 'keyv';
import keyvTestSuite, { keyvIteratorTests } from '@keyv/test-suite';
import { keyvStore } from 'raftkv/keyv';
keyvTestSuite(test, Keyv, () => keyvStore(client));
// One test gives a store to two Keyvs with different namespaces, which the store refuses.
const it = (name, ...rest) => test.it.skipIf(name.includes('other namespaces'))(name, ...rest);
keyvIteratorTests({ ...test, it }, Keyv, () => keyvStore(client));
`;
const UNSTORAGE = `${PREAMBLE}
import raftkvDriver from 'raftkv/unstorage';
import { testDriver } from './unstorage/test/drivers/utils.ts';
testDriver({ driver: raftkvDriver({ base: 'unstorage', client }) });
`;
const RATE_LIMIT = `${PREAMBLE}
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import { rateLimitStore } from 'raftkv/rate-limit';
test.it('rejects the fourth request with a limit of three', async () => {
  const app = express();
  app.use(rateLimit({ limit: 3, store: rateLimitStore(client, { prefix: process.pid + ':' }) }));
  app.get('/', (request, response) => response.send('served'));
  const server = app.listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  const statuses = [];
  while (statuses.length < 4) statuses.push((await fetch('http://127.0.0.1:' + server.address().port)).status);
  server.close();
  test.expect(statuses).toEqual([200, 200, 200, 429]);
});
`;
/** Replaces express-session in its own test suite, substituting the raftkv store for MemoryStore. */
const SESSION = `
const session = require('express-session');
const { connect } = require('raftkv');
const { sessionStore } = require('raftkv/session');
const client = connect({ nodes: process.env.NODES.split(',') });
let count = 0;
const MemoryStore = function () { return sessionStore(client, { prefix: process.pid + '-' + ++count + ':' }); };
const open = (options = {}) => session({ ...options, store: options.store ?? new MemoryStore() });
module.exports = Object.assign(open, session, { MemoryStore });
`;

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
let project: string;
let isInstalled = false;
let cluster: Cluster;
showLogOfFailure(() => cluster);

beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'raftkv-suites-'));
  const pack = ['pack', '--ignore-scripts', '--silent', '--pack-destination', project];
  const { stdout } = await run('npm', pack, { cwd: root });
  const packages = [`./${stdout.trim()}`, ...PACKAGES, ...(SUITES === undefined ? [] : MOCHA)];
  isInstalled = await installPackages(project, packages, { type: 'module' });
  writeFileSync(join(project, 'keyv.test.js'), KEYV);
  writeFileSync(join(project, 'rate-limit.test.js'), RATE_LIMIT);
  if (SUITES !== undefined) addClones(SUITES);
  cluster = await startCluster({ inProcess: true });
}, 600_000);
afterAll(async () => {
  await cluster?.stop();
  if (project !== undefined) rmSync(project, { recursive: true, force: true });
});

function addClones(folder: string): void {
  for (const part of ['src', 'test/drivers/utils.ts'])
    cpSync(join(folder, 'unstorage', part), join(project, 'unstorage', part), { recursive: true });
  writeFileSync(join(project, 'unstorage.test.js'), UNSTORAGE);
  cpSync(join(folder, 'session/test'), join(project, 'session/test'), { recursive: true });
  mkdirSync(join(project, 'session/session'));
  writeFileSync(join(project, 'session/package.json'), '{ "type": "commonjs" }');
  writeFileSync(join(project, 'session/index.js'), SESSION);
  writeFileSync(join(project, 'session/session/cookie.js'), "module.exports = require('express-session').Cookie;");
}

async function runSuites(): Promise<string> {
  const env = { ...process.env, NODES: cluster.addresses.join() };
  const options = { cwd: project, env };
  const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--no-file-parallelism', '--testTimeout', '60000'];
  const { stdout } = await run(process.execPath, vitest, options);
  if (SUITES === undefined) return stdout;
  const folder = join(project, 'session');
  await run('sh', ['test/support/gencert.sh'], { cwd: folder });
  const mocha = ['../node_modules/mocha/bin/mocha.js', '--require', './test/support/env', '--exit', 'test/'];
  return stdout + (await run(process.execPath, mocha, { ...options, cwd: folder })).stdout;
}

async function killLeadersDuring<Result>(work: Promise<Result>): Promise<Result> {
  let isDone = false;
  const end = () => {
    isDone = true;
  };
  work.then(end, end);
  while (!isDone) {
    const leader = await cluster.leader();
    await cluster.kill(leader);
    await cluster.start(leader);
    await cluster.serving(leader);
    await untilAllVote(cluster);
  }
  return work;
}

const SKIP_REASON = 'npm cannot install packages here';

it("passes the frameworks' own test suites", async ({ skip }) => {
  skip(!isInstalled, SKIP_REASON);
  expect(await runSuites()).toMatch(/passed/);
});

it('passes the suites while leaders are killed repeatedly', async ({ skip }) => {
  skip(!isInstalled, SKIP_REASON);
  expect(await killLeadersDuring(runSuites())).toMatch(/passed/);
});

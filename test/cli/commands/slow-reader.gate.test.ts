import { afterAll, beforeAll, expect, it } from 'vitest';
import { createProgram } from '../../../src/cli/program.ts';
import { runCommandLine } from '../../../src/cli/run.ts';
import { type Cluster, startCluster } from '../../support/cluster.ts';
import { SlowReader } from '../../support/standard-streams.ts';

/** The commands that print a history, with a reader that is slower than they are. */

const MIB = 1024 * 1024;
const KEYS = 12_000;
/** JSON escapes these bytes, so that little data makes much output. */
const KEY_START = `k${'\\'.repeat(240)}`;
const VALUE = 'v'.repeat(1_000);
const READ_INTERVAL_MS = 400;

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, inProcess: true });
  const client = await cluster.connect(1);
  // Each request waits for the previous ones, which keeps the log entries small.
  for (let i = 0; i < KEYS; i += 200) {
    const set = (_: unknown, j: number) => `ms ${KEY_START}${i + j} ${VALUE.length} q\r\n${VALUE}\r\n`;
    await client.request(`${Array.from({ length: 200 }, set).join('')}mn\r\n`);
  }
});
afterAll(() => cluster?.stop());

async function expectWaiting(...args: string[]): Promise<void> {
  const reader = new SlowReader('stdout', READ_INTERVAL_MS);
  new SlowReader('stderr').resume();
  const { exitCode } = process;
  expect(await runCommandLine(createProgram(), args)).toBeNull();
  process.exitCode = exitCode;
  reader.resume();
  expect(reader.unreadBytesMax).toBeLessThan(3 * MIB);
  expect(reader.text.match(/"key":/g)).toHaveLength(KEYS);
}

it('`changes` waits for its reader', () => expectWaiting('changes', '--json', '--config', cluster.operatorFile));

it('`undo --json` waits for its reader', () =>
  expectWaiting('undo', '--prefix', 'k', '--json', '--config', cluster.operatorFile));

it('`log dump` waits for its reader', async () => {
  await cluster.kill(1, 'SIGTERM');
  await expectWaiting('log', 'dump', cluster.directory(1), '--json');
});

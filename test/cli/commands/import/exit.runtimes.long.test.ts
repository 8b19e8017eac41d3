import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../support/cluster.ts';

const BIN = resolve(import.meta.dirname, '../../../../bin/raftkv.js');
/** A deadlock with V8's background compiler stops about one run in fifteen. */
const RUNS = 60;
const HANG_MS = 60_000;

it('exits after failing on a large input', async () => {
  const cluster = await startCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const file = join(cluster.folder, 'large.jsonl');
  writeFileSync(file, `${JSON.stringify({ key: 'k', value: 'v'.repeat(70) })}\n`.repeat(300_000));
  for (let run = 0; run < RUNS; run++) {
    const args = [BIN, 'import', file, '--format', 'etcd', '--config', cluster.operatorFile];
    const { status, stderr } = spawnSync(process.execPath, args, { timeout: HANG_MS, killSignal: 'SIGKILL' });
    expect({ status, stderr: `${stderr}` }).toEqual({
      status: 1,
      stderr: expect.stringMatching(/^raftkv: the input is not one complete JSON document/),
    });
  }
});

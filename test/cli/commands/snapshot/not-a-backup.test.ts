import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { encodeSnapshotHead } from '../../../../src/storage/snapshots/format.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';

const HEAD = encodeSnapshotHead({ index: 1, term: 1, logDigest: 0, configuration: Buffer.alloc(0) }, 'demo');
const CLUSTER = { cluster: 'demo', nodes: [{ id: 1, host: '127.0.0.1', clientPort: 1, peerPort: 2, adminPort: 3 }] };

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-not-a-backup-'));
  writeFileSync(join(folder, 'cluster.json'), JSON.stringify(CLUSTER));
});
afterEach(() => rmSync(folder, { recursive: true }));

describe.each(['snapshot inspect', 'snapshot restore', 'export --backup'])('raftkv %s', (command) => {
  function open(bytes: Buffer) {
    const file = join(folder, 'backup');
    writeFileSync(file, bytes);
    const options = command === 'snapshot restore' ? ['--config', join(folder, 'cluster.json')] : [];
    return runCommandInProcess([...command.split(' '), file, ...options]);
  }

  it.each([
    ['a compressed backup', gzipSync(HEAD)],
    ['a short text', Buffer.from('no\n')],
  ])('says that %s is not a backup, and advises unpacking it', async (_, bytes) => {
    const stderr = expect.stringMatching(/is not a raftkv backup.*unpack it.*BACKUP_INVALID/s);
    expect(await open(bytes)).toEqual({ code: 1, stdout: '', stderr });
    expect(readdirSync(folder).sort()).toEqual(['backup', 'cluster.json']);
  });

  it.each([
    ['is cut off', HEAD.subarray(0, 5)],
    ['is corrupt', Buffer.from(HEAD).fill(1, 16, 24)],
  ])('reports damage if the header %s', async (_, bytes) => {
    expect(await open(bytes)).toMatchObject({ code: 1, stderr: expect.stringContaining('SNAPSHOT_DAMAGED') });
  });
});

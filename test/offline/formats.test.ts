import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { RaftkvError } from '../../src/base/errors.ts';
import { describeVersion } from '../../src/base/package.ts';
import { type FormatVersions, highestSupportedLevel } from '../../src/base/versions.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../src/raft/state/entry.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';
import { LOG_VERSIONS } from '../../src/storage/segments/format.ts';
import { SNAPSHOT_FILE_VERSIONS } from '../../src/storage/snapshots/format.ts';
import { readSnapshotFile } from '../../src/storage/snapshots/reader.ts';
import { writeSnapshotFile } from '../../src/storage/snapshots/writer.ts';
import { FORMATS } from '../fixtures/bytes/formats.ts';
import { open } from '../storage/wal/harness.ts';
import { type Cluster, createCluster } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { copyTree } from '../support/copy-tree.ts';
import { listFilesRecursively } from '../support/stored-data.ts';
import { FREQUENT_SNAPSHOTS, storeSnapshot } from '../support/stored-snapshot.ts';
import { converse } from '../support/text-client.ts';

/** Tests how a binary treats data written by a newer version, as happens after a downgrade. */

const scratch = mkdtempSync(join(tmpdir(), 'raftkv-formats-'));
const backup = join(scratch, 'backup');
let cluster: Cluster;
/** A data directory with a snapshot, and the paths of its files. */
let whole: string;
const pathOf = (folder: string) => listFilesRecursively(join(cluster.directory(1), folder)).at(-1) ?? '';

beforeAll(async () => {
  cluster = await createCluster({ nodes: 1, inProcess: true, settings: FREQUENT_SNAPSHOTS });
  await cluster.start(1);
  await cluster.serving(1);
  expect(await converse(cluster.node(1).clientPort, 'set a 0 0 1\r\nx\r\n')).toBe('STORED\r\n');
  expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  await storeSnapshot(cluster, 1);
  await cluster.kill(1, 'SIGTERM');
  whole = join(scratch, 'whole');
  copyTree(cluster.directory(1), whole);
});
afterAll(async () => {
  await cluster?.stop();
  rmSync(scratch, { recursive: true, force: true });
});

function change(path: string, edit: (bytes: Buffer) => Buffer): void {
  writeFileSync(path, edit(readFileSync(path)));
}

/** Rewrites a segment or snapshot header. Both have the version and the checksum at the same offsets. */
function raiseHeader(bytes: Buffer, { newest }: FormatVersions): Buffer {
  bytes.writeUInt32LE(newest + 1, 8);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, 508)), 508);
  return bytes;
}

/** Rewrites `meta` with different text and a matching checksum. */
function withText(bytes: Buffer, edit: (text: string) => string): Buffer {
  const text = edit(bytes.toString().replace(/.*\n$/, ''));
  return Buffer.from(`${text}${crc32(text).toString(16).padStart(8, '0')}\n`);
}

const raiseMeta = (bytes: Buffer) =>
  withText(bytes, (text) => `${text.replace(/\d+$/m, (version) => `${Number(version) + 1}`)}another line\n`);

async function raiseState(path: string): Promise<void> {
  const chunks: Buffer[] = [];
  const head = await readSnapshotFile(fileDisk, path, (chunk) => void chunks.push(Buffer.from(chunk)));
  const [first = Buffer.alloc(0)] = chunks;
  // The format version of a state is its cluster level.
  first.writeUInt32LE(highestSupportedLevel() + 1, 4);
  first.writeUInt32LE(crc32(first.subarray(4)), 0);
  rmSync(path);
  await writeSnapshotFile(fileDisk, path, head, async (write) => {
    for (const chunk of chunks) await write(chunk);
  });
}

/** For each format, a function that raises that format's version in a node's data directory. */
const RAISE: Readonly<Record<string, () => void | Promise<void>>> = {
  meta: () => change(join(cluster.directory(1), 'meta'), raiseMeta),
  lock: () =>
    change(pathOf('LOCK'), (bytes) => Buffer.from(JSON.stringify({ ...JSON.parse(bytes.toString()), version: 2 }))),
  log: () => change(pathOf('wal'), (bytes) => raiseHeader(bytes, LOG_VERSIONS)),
  snapshot: () => change(pathOf('snapshots'), (bytes) => raiseHeader(bytes, SNAPSHOT_FILE_VERSIONS)),
  state: () => raiseState(pathOf('snapshots')),
};

/** Appends a log entry of a kind that no version knows. */
async function appendUnknownEntry(): Promise<void> {
  const { wal } = await open(fileDisk, { directory: join(cluster.directory(1), 'wal'), limits: {} });
  const index = wal.lastIndex + 1;
  const { bytes } = sealEntry(Buffer.alloc(ENTRY_HEADER_BYTES), 'noop', 9, index);
  bytes.writeUInt32LE(200, 16);
  await new Promise<void>((done) => {
    wal.append({ reset: null, hardState: null, firstIndex: index, entries: [bytes], done });
  });
  await wal.close();
}

const contentOf = (folder: string) => listFilesRecursively(folder).map((path) => [path, readFileSync(path, 'latin1')]);

function putBack(): void {
  rmSync(cluster.directory(1), { recursive: true, force: true });
  copyTree(whole, cluster.directory(1));
}

function startAgain(): Promise<RaftkvError> {
  return cluster.start(1).then(
    () => Promise.reject(new Error('the node has started')),
    (error) => error,
  );
}

describe('a data directory from a newer version', () => {
  it('is tested for every file format', () => {
    const names = new Set(FORMATS.map(({ name }) => name));
    // Archives are not in a data directory; test/archive/faults.test.ts covers their newer formats.
    const onDisk = [...names].filter((name) => !['frame', 'protocol', 'archive'].includes(name));
    expect(Object.keys(RAISE)).toEqual(onDisk);
  });

  it.each(Object.entries(RAISE))('is rejected unchanged, naming a version that can read it: %s', async (_, raise) => {
    putBack();
    await raise();
    const before = contentOf(cluster.directory(1));

    const { code, message, remedy } = await startAgain();
    expect(code).toBe('FORMAT_UNSUPPORTED');
    expect(message).toContain(cluster.directory(1));
    expect(message).toMatch(/\d.*this binary .*\d.*nothing was changed/);
    expect(remedy).toMatch(/^Start .*raftkv.*, or a newer one\.$/);
    const tools = [
      await cluster.command('recover', '--force-new-cluster', '--yes', '--id', '1'),
      await runCommandInProcess(['log', 'verify', cluster.directory(1)]),
    ];
    for (const { code, stdout, stderr } of tools) {
      expect({ code, stdout }).toEqual({ code: 1, stdout: '' });
      expect(stderr).toContain('FORMAT_UNSUPPORTED');
    }
    expect(contentOf(cluster.directory(1))).toEqual(before);
  });

  it('is rejected, not reported as corrupt, if the log has an entry of an unknown kind', async () => {
    putBack();
    await appendUnknownEntry();
    const metaPath = join(cluster.directory(1), 'meta');
    change(metaPath, (bytes) => withText(bytes, (text) => text.replace(describeVersion(), '0.9.0 (1a2b3c4d5e6f)')));
    const data = () => ['meta', 'wal', 'snapshots'].map((name) => contentOf(join(cluster.directory(1), name)));
    const before = data();
    const { code, message, remedy } = await startAgain();
    expect(code).toBe('FORMAT_UNSUPPORTED');
    expect(message).toContain(join(cluster.directory(1), 'wal'));
    expect(remedy).toContain('Start raftkv 0.9.0 (1a2b3c4d5e6f), or a newer one.');
    expect(data()).toEqual(before);
    const { code: exitCode, stderr } = await runCommandInProcess(['log', 'verify', cluster.directory(1)]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining('FORMAT_UNSUPPORTED')]);
  });
});

describe('a backup from a newer version', () => {
  it('is rejected, naming a version that can read it', async () => {
    rmSync(cluster.directory(1), { recursive: true, force: true });
    change(backup, (bytes) => raiseHeader(bytes, SNAPSHOT_FILE_VERSIONS));
    const { code, stderr } = await cluster.command('snapshot', 'restore', backup);
    expect([code, stderr]).toEqual([1, expect.stringContaining('FORMAT_UNSUPPORTED')]);
    expect(stderr).toContain(`Start raftkv ${describeVersion()}, or a newer one.`);
    expect(listFilesRecursively(cluster.directory(1))).toEqual([]);
  });
});

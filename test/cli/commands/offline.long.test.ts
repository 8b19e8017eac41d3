import { once } from 'node:events';
import {
  chownSync,
  cpSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { logDumpCommand, logVerifyCommand } from '../../../src/cli/commands/log.ts';
import { recoverCommand } from '../../../src/cli/commands/recover.ts';
import { snapshotInspectCommand } from '../../../src/cli/commands/snapshot/inspect.ts';
import { snapshotRestoreCommand } from '../../../src/cli/commands/snapshot/restore.ts';
import { snapshotSaveCommand } from '../../../src/cli/commands/snapshot/save.ts';
import { readBackup } from '../../../src/cli/history/backup-file.ts';
import { describeError, UsageError } from '../../../src/cli/terminal/output.ts';
import { ClientSessions } from '../../../src/kv/client-sessions/table.ts';
import { Store } from '../../../src/kv/items/store.ts';
import type { MachineState } from '../../../src/kv/machine-state.ts';
import { createRegistrationBatch, stampBatchTime } from '../../../src/kv/operations/batch.ts';
import { BatchBuilder, CommandList } from '../../../src/kv/operations/command-list.ts';
import { Op, type WriteCommand } from '../../../src/kv/operations/operations.ts';
import { RequestRecords } from '../../../src/kv/request-records.ts';
import { ProposerSessions } from '../../../src/kv/sessions.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { buildDataDirectory, writeState } from '../../../src/offline/bootstrap.ts';
import { lockForTool, readOnlyDisk } from '../../../src/offline/directory.ts';
import { examineNode } from '../../../src/offline/examination.ts';
import {
  createVoterConfiguration,
  decodeConfiguration,
  encodeConfiguration,
} from '../../../src/raft/state/configuration.ts';
import { digestOf, ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import { encodeHardState } from '../../../src/replica/log/hard-state.ts';
import { fileDisk } from '../../../src/storage/disk/disk.ts';
import { openMeta } from '../../../src/storage/meta.ts';
import {
  encodeSnapshotTrailer,
  readSnapshotTrailer,
  SNAPSHOT_TRAILER_BYTES,
} from '../../../src/storage/snapshots/format.ts';
import { snapshotName } from '../../../src/storage/snapshots/names.ts';
import { writeSnapshotFile } from '../../../src/storage/snapshots/writer.ts';
import { openWal } from '../../../src/storage/wal/wal.ts';
import { closedPort } from '../../support/closed-port.ts';
import { mountMemory, mountSkipReason, unmountAll } from '../../support/mounts.ts';
import { seededRandom } from '../../support/random.ts';
import { SEED } from '../../support/seed.ts';
import { commandOf } from '../../support/write-command.ts';
import { createFakeAdmin, createFakeNode, type FakeAdmin } from './fake-admin.ts';

/** Tests the offline commands on real data directories, each with a snapshot and the log after it. */

const SEGMENT_BYTES = 32 * 1024 * 1024;
const TIME_MS = 1_700_000_000_000;

let folder: string;
let config: string;
let output: string;
let admin: FakeAdmin | undefined;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-offline-'));
  config = join(folder, 'cluster.json');
  output = '';
  vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
    output += String(text);
    return true;
  });
  writeConfig('demo', [1, 2, 3]);
});
afterEach(async () => {
  vi.restoreAllMocks();
  unmountAll();
  rmSync(folder, { recursive: true });
  await admin?.close();
  admin = undefined;
});

function writeConfig(cluster: string, ids: readonly number[], ...adminPorts: readonly number[]): void {
  const nodes = ids.map((id) => ({
    id,
    host: '127.0.0.1',
    clientPort: id,
    peerPort: 100 + id,
    adminPort: adminPorts[id - 1] ?? closedPort(id),
  }));
  writeFileSync(config, JSON.stringify({ cluster, nodes, walSegmentBytes: SEGMENT_BYTES }));
}

const nodeFolder = (id: number) => join(folder, 'data', `node-${id}`);

/** Builds an entry payload of `set` commands proposed by node 2. */
function batchOf(sequence: number, items: Record<string, string>): Buffer {
  return batchWith(
    sequence,
    Object.entries(items).map(([key, value]) => commandOf(Op.set, key, value)),
  );
}

function batchWith(sequence: number, commands: readonly WriteCommand[]): Buffer {
  const builder = new BatchBuilder(ENTRY_HEADER_BYTES);
  for (const command of commands) builder.add(command);
  const bytes = builder.seal(2, 5, sequence, 1024 * 1024, 1024 ** 3);
  stampBatchTime(bytes, ENTRY_HEADER_BYTES, TIME_MS);
  return bytes;
}

const CLUSTER_ID = '0123456789abcdef'.repeat(2);
const initialMembers = createVoterConfiguration(
  [1, 2, 3],
  [1, 2, 3].map((id) => ({ id, address: null, directoryId: id, joins: false, replaces: 0 })),
  CLUSTER_ID,
);

/** Creates a node with `a` and `b` in a snapshot up to entry 10, followed by a log with `c` and a configuration. */
async function makeNode(
  id: number,
  { lastNames, last = batchOf(3, { 'd\x01': '' }) }: { lastNames?: number; last?: Buffer } = {},
): Promise<string> {
  const state = new StateMachine();
  state.apply(createRegistrationBatch(ENTRY_HEADER_BYTES, 2, 77), ENTRY_HEADER_BYTES, 5, null);
  state.apply(batchOf(1, { a: '1', b: 'two' }), ENTRY_HEADER_BYTES, 6, null);
  const directory = nodeFolder(id);
  const node = {
    disk: fileDisk,
    clock: systemClock,
    random: seededRandom(SEED),
    directory,
    clusterName: 'demo',
    nodeId: id,
    walSegmentBytes: SEGMENT_BYTES,
  };
  await buildDataDirectory(node, { index: 10, term: 3, currentTerm: 3, state }, initialMembers, 0);
  const first = sealEntry(batchOf(2, { c: 'three' }), 'data', 4, 11);
  const members = encodeConfiguration(initialMembers, ENTRY_HEADER_BYTES);
  const second = sealEntry(members, 'configuration', 4, 12, digestOf(first));
  const third = sealEntry(last, 'data', 4, 13, lastNames ?? digestOf(second));
  const entries = [first, second, third];
  const { wal } = await openWal({
    ...{ disk: fileDisk, clock: systemClock, clusterName: 'demo', random: seededRandom(SEED), logger: silentLogger },
    directory: join(directory, 'wal'),
    mustExist: true,
    onDamage: null,
    onFatal() {},
    onFull() {},
    newSink: async () => ({ snapshotBase: { index: 10, term: 3 }, onLogReset() {}, onEntry() {}, onHardState() {} }),
    limits: { walSegmentBytes: SEGMENT_BYTES },
  });
  await new Promise<void>((done) => {
    const hardState = encodeHardState({ term: 4, vote: 2, commitIndex: 11 });
    wal.append({ reset: null, hardState, firstIndex: 11, entries: entries.map(({ bytes }) => bytes), done });
  });
  await wal.close();
  return directory;
}

/** Lists every file with its contents and modification time, to check that none was modified. */
function contentsOf(directory: string): unknown[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => {
      const path = join(entry.parentPath, entry.name);
      return [path, statSync(path).mtimeMs, readFileSync(path).toString('base64')];
    });
}

function fileIn(directory: string, part: string): string {
  const [name = ''] = readdirSync(join(directory, part));
  return join(directory, part, name);
}

function flip(path: string, position: number): void {
  const bytes = readFileSync(path);
  bytes[position] = (bytes[position] ?? 0) ^ 1;
  writeFileSync(path, bytes);
}

/** Returns the byte offset of `text` in a file. */
const positionOf = (path: string, text: string) => readFileSync(path).indexOf(text);

describe('raftkv log verify', () => {
  it('reports a healthy node as intact, and changes nothing', async () => {
    const directory = await makeNode(1);
    const before = contentsOf(directory);
    expect(await logVerifyCommand(directory, { json: false })).toBe(0);
    expect(output).toMatch(/^meta {7}ok: node 1 of cluster demo, cluster id (0123456789abcdef){2}, normal$/m);
    expect(output).toMatch(/^snapshot {3}ok: up to entry 10 of term 3, 2 items, \d+ bytes$/m);
    expect(output).toMatch(/^log {8}ok: entries 11 to 13, the last of term 4, in 1 file$/m);
    expect(contentsOf(directory)).toEqual(before);
  });

  it.each<[part: string, code: string, path: (directory: string) => string, text: string]>([
    ['the snapshot', 'SNAPSHOT_DAMAGED', (directory) => fileIn(directory, 'snapshots'), 'two'],
    ['the log', 'WAL_DAMAGED', (directory) => fileIn(directory, 'wal'), 'three'],
    ['meta', 'META_DAMAGED', (directory) => join(directory, 'meta'), '"directoryId"'],
  ])('reports a flipped bit in %s, and changes nothing', async (_part, code, path, text) => {
    const directory = await makeNode(1);
    const file = path(directory);
    flip(file, positionOf(file, text));
    const before = contentsOf(directory);
    expect(await logVerifyCommand(directory, { json: true })).toBe(1);
    const { ok, parts } = JSON.parse(output);
    expect(ok).toBe(false);
    expect(parts.find((part: { ok: boolean }) => !part.ok)).toMatchObject({
      code,
      error: expect.stringContaining(file),
    });
    expect(contentsOf(directory)).toEqual(before);
  });

  it('reports an entry whose predecessor does not match the log', async () => {
    expect(await logVerifyCommand(await makeNode(1, { lastNames: 77 }), { json: false })).toBe(1);
    expect(output).toContain('entry 13 records a digest that does not match the previous entry');
  });

  it('reports a missing log or snapshot', async () => {
    const directory = await makeNode(1);
    rmSync(fileIn(directory, 'snapshots'));
    expect(await logVerifyCommand(directory, { json: false })).toBe(1);
    rmSync(fileIn(directory, 'wal'));
    output = '';
    expect(await logVerifyCommand(directory, { json: false })).toBe(1);
    expect(output).toContain('this node had one before');
  });

  it('rejects a directory that is not a data directory, and lists the data directories inside it', async () => {
    const directory = await makeNode(1);
    await expect(logVerifyCommand(join(folder, 'data'), { json: false })).rejects.toMatchObject({
      code: 'DATA_DIR_FOREIGN',
      remedy: expect.stringContaining(directory),
    });
  });

  it('reports a missing directory', async () => {
    const missing = join(folder, 'none');
    const error = await logVerifyCommand(missing, { json: false }).catch(describeError);
    expect(error).toMatch(new RegExp(`${missing} does not exist[^]*FILE_MISSING`));
  });

  it('fails while the node is running', async () => {
    const directory = await makeNode(1);
    const lock = await lockForTool(directory);
    await expect(logVerifyCommand(directory, { json: false })).rejects.toMatchObject({ code: 'DATA_DIR_LOCKED' });
    await lock.release();
    expect(await logVerifyCommand(directory, { json: false })).toBe(0);
  });
});

describe('raftkv log dump', () => {
  it('prints the entries as text, with control characters escaped', async () => {
    await logDumpCommand(await makeNode(1), { json: false });
    const time = new Date(TIME_MS).toISOString();
    expect(output.replaceAll(/\d+ bytes {2}digest [0-9a-f]{8} {2}/g, '')).toBe(
      [
        `11  term 4  data  ${time}  node 2 session 5 batch 2  set c (5 bytes)`,
        '12  term 4  configuration  voters 1,2,3',
        `13  term 4  data  ${time}  node 2 session 5 batch 3  set "d\\u0001"`,
        '',
      ].join('\n'),
    );
  });

  it('prints the commands inside a transaction', async () => {
    const list = new CommandList(0, 0);
    for (const key of ['stock', 'order']) list.add(commandOf(Op.set, key, '42'));
    const value = list.bytes.toString('latin1', 0, list.length);
    const last = batchWith(3, [commandOf(Op.transaction, '', value, { low: 2 }), commandOf(Op.delete, 'cart')]);
    await logDumpCommand(await makeNode(1, { last }), { json: false, from: 13 });
    expect(output).toMatch(
      /batch 3 {2}transaction \(70 bytes\), set stock \(2 bytes\), set order \(2 bytes\), delete cart\n$/,
    );
  });

  it('prints the author of each command, with control characters escaped', async () => {
    const builder = new BatchBuilder(ENTRY_HEADER_BYTES);
    for (const author of ['shop', 'zoë\u001b[2J\u202e', null]) {
      builder.setAuthor(author);
      builder.add(commandOf(Op.delete, 'k'));
    }
    const directory = await makeNode(1, { last: builder.seal(2, 5, 3, 1024, 1e9) });
    await logDumpCommand(directory, { json: false, from: 13 });
    expect(output).toContain('batch 3  delete k by shop, delete k by "zoë\\u001b[2J\\u202e", delete k\n');
    output = '';
    await logDumpCommand(directory, { json: true, from: 13 });
    const command = { op: 'delete', key: 'k', valueBytes: 0 };
    expect(JSON.parse(output).commands).toEqual([
      { ...command, author: 'shop' },
      { ...command, author: 'zoë\u001b[2J\u202e' },
      command,
    ]);
  });

  it('prints a range as JSON', async () => {
    await logDumpCommand(await makeNode(1), { json: true, from: 12, to: 12 });
    expect(output.split('\n')).toHaveLength(2);
    expect(JSON.parse(output)).toMatchObject({
      index: 12,
      term: 4,
      kind: 'configuration',
      configuration: initialMembers,
    });
  });

  it('fails if the log is corrupt', async () => {
    const directory = await makeNode(1);
    const file = fileIn(directory, 'wal');
    flip(file, positionOf(file, 'three'));
    await expect(logDumpCommand(directory, { json: false })).rejects.toMatchObject({ code: 'WAL_DAMAGED' });
  });
});

describe('raftkv snapshot', () => {
  const backupFile = () => join(folder, 'backup.snapshot');
  async function makeBackup(): Promise<Buffer> {
    const directory = await makeNode(1);
    cpSync(fileIn(directory, 'snapshots'), backupFile());
    rmSync(join(folder, 'data'), { recursive: true });
    return readFileSync(backupFile());
  }

  /** Writes a handcrafted backup. */
  function writeBackup(index: number, state: StateMachine, clusterName = 'demo'): Promise<unknown> {
    const configuration = encodeConfiguration(initialMembers, 0);
    const head = { index, term: 1, logDigest: 0, clusterName, configuration };
    const chunk = state.beginSnapshot().next(64 * 1024) ?? Buffer.alloc(0);
    return writeSnapshotFile(fileDisk, backupFile(), head, (write) => write(chunk));
  }

  function stateWith(changes: Partial<MachineState>): StateMachine {
    const counters = {
      level: FIRST_LEVEL,
      timeMs: 0,
      flushAtMs: Number.POSITIVE_INFINITY,
      flushAuthor: '',
      casCounter: 0,
      totalItems: 0,
    };
    return new StateMachine({
      store: new Store(),
      sessions: new ProposerSessions(),
      clientSessions: new ClientSessions(),
      requestRecords: new RequestRecords(),
      ...counters,
      ...changes,
    });
  }

  it('inspect summarizes a backup', async () => {
    await makeBackup();
    await snapshotInspectCommand(backupFile(), { json: true });
    expect(JSON.parse(output)).toMatchObject({
      cluster: 'demo',
      index: 10,
      term: 3,
      items: 2,
      timeMs: TIME_MS,
      voters: [1, 2, 3],
    });
    output = '';
    await snapshotInspectCommand(backupFile(), { json: false });
    expect(output).toContain('2, using');
    expect(output).toContain('The file is intact.');
  });

  it('inspect escapes control characters in the cluster name', async () => {
    await writeBackup(1, new StateMachine(), 'a\x1b[2J\nid  forged');
    await snapshotInspectCommand(backupFile(), { json: false });
    expect(output).toMatch(/^cluster {3}a\\u001b\[2J\\u000aid {2}forged\n/);
  });

  it('inspect and restore reject a corrupt or missing backup', async () => {
    await makeBackup();
    flip(backupFile(), positionOf(backupFile(), 'two'));
    const damaged = { code: 'SNAPSHOT_DAMAGED' };
    await expect(snapshotInspectCommand(backupFile(), { json: false })).rejects.toMatchObject(damaged);
    await expect(snapshotRestoreCommand(backupFile(), { config })).rejects.toMatchObject(damaged);
    expect(existsSync(join(folder, 'data'))).toBe(false);
    const missing = { code: 'BACKUP_INVALID' };
    await expect(snapshotInspectCommand(join(folder, 'none'), { json: false })).rejects.toMatchObject(missing);
  });

  it.each([
    [[1, 2], 'Node 2 starts with an empty data directory'],
    [[3, 1, 2], 'Nodes 2, 3 start with empty data directories'],
  ])('restore names the other nodes of %j in the right number and order', async (ids, sentence) => {
    await makeBackup();
    writeConfig('other', ids);
    await snapshotRestoreCommand(backupFile(), { config });
    expect(output).toContain(sentence);
  });

  it('restore makes the node with the lowest id the only voter of a new cluster that the others join', async () => {
    await makeBackup();
    writeConfig('other', [1, 2, 3, 4, 5]);
    await snapshotRestoreCommand(backupFile(), { config });
    expect(output).toMatch(
      /^Restored 2 items, as of entry 10, into node 1 of cluster other, .* now has the cluster id [0-9a-f]{32}\./,
    );
    expect(output).toContain('Do not restore on the other nodes');
    expect(output).toContain('Nodes 2, 3, 4, 5 start with empty data directories');
    expect(readdirSync(join(folder, 'data'))).toEqual(['node-1']);
    const { state } = await readBackup(backupFile());
    const { findings, meta, snapshots, log } = await examineNode({ disk: readOnlyDisk, directory: nodeFolder(1) });
    expect(findings.filter(({ fault }) => fault !== null)).toEqual([]);
    expect(meta).toMatchObject({ clusterName: 'other', nodeId: 1, logCreated: true, lifecycle: 'recovering' });
    expect(meta?.clusterId).not.toBe(CLUSTER_ID);
    expect(log).toMatchObject({
      firstIndex: 11,
      lastIndex: 10,
      lastTerm: 3,
      hardState: { term: 3, vote: 0, commitIndex: 10 },
    });
    const [snapshot] = snapshots;
    const configuration = decodeConfiguration(snapshot?.configuration ?? Buffer.alloc(0), 0);
    expect(configuration).toMatchObject({ clusterId: meta?.clusterId, voters: [1], learners: [2, 3, 4, 5] });
    expect(configuration.details.map(({ id, joins }) => [id, joins])).toEqual([
      [1, false],
      ...[2, 3, 4, 5].map((id) => [id, true]),
    ]);
    expect(configuration.details[0]?.directoryId).toBe(meta?.directoryId);
    const restored = (await readBackup(snapshot?.path ?? '')).state;
    state.resetForNewCluster(restored.casCounter);
    expect(restored.hash()).toBe(state.hash());
  });

  it('restore drops the sessions of the old cluster', async () => {
    const state = stateWith({});
    state.apply(createRegistrationBatch(0, 2, 77), 0, 5, null);
    await writeBackup(10, state);
    await snapshotRestoreCommand(backupFile(), { config });
    expect([...(await readBackup(fileIn(nodeFolder(1), 'snapshots'))).state.sessions()]).toEqual([]);
  });

  it('restore starts CAS values higher each time the same backup is used, even one from a restored cluster', async () => {
    const wallMs = vi.spyOn(systemClock, 'wallMs');
    const restoreAt = async (timeMs: number) => {
      wallMs.mockReturnValue(timeMs);
      await snapshotRestoreCommand(backupFile(), { config });
      const { state } = await readBackup(fileIn(nodeFolder(1), 'snapshots'));
      rmSync(join(folder, 'data'), { recursive: true });
      return state.casCounter;
    };
    const startMs = Date.UTC(2027, 0, 1);
    await writeBackup(10, stateWith({ casCounter: 300 }));
    const first = await restoreAt(startMs);
    await writeBackup(10, stateWith({ casCounter: first + 5 }));
    expect(await restoreAt(startMs + 1000)).toBe(first + 1_024_000);
    expect(await restoreAt(startMs + 2000)).toBe(first + 2_048_000);
    expect(output).not.toContain('Warning');
    expect(await restoreAt(startMs - 1000)).toBe(first + 5 + 2 ** 40);
    expect(output).toContain("Warning: the data's CAS values are ahead of this machine's clock.");
  });

  it.each<[what: string, index: number, state: Partial<MachineState>]>([
    ['index', Number.MAX_SAFE_INTEGER - 1, {}],
    ['casCounter', 10, { casCounter: Number.MAX_SAFE_INTEGER }],
    ['totalItems', 10, { totalItems: Number.MAX_SAFE_INTEGER }],
  ])('restore rejects a backup whose %s is too high to allow another write', async (what, index, state) => {
    await writeBackup(index, stateWith(state));
    await expect(snapshotRestoreCommand(backupFile(), { config })).rejects.toMatchObject({
      code: 'BACKUP_INVALID',
      message: expect.stringContaining(`the ${what} is ${Number.MAX_SAFE_INTEGER}`.slice(0, -2)),
    });
    expect(readdirSync(nodeFolder(1))).toEqual(['LOCK']);
  });

  it('restoring one backup twice creates two different cluster ids', async () => {
    await makeBackup();
    const idOf = async (id: number) =>
      (await examineNode({ disk: readOnlyDisk, directory: nodeFolder(id) })).meta?.clusterId;
    await snapshotRestoreCommand(backupFile(), { config });
    const first = await idOf(1);
    rmSync(join(folder, 'data'), { recursive: true });
    await snapshotRestoreCommand(backupFile(), { config });
    expect([first, await idOf(1)]).toEqual([
      expect.stringMatching(/^[0-9a-f]{32}$/),
      expect.not.stringMatching(first ?? ''),
    ]);
  });

  it('restore uses the selected node, even if its empty directory was locked before', async () => {
    await makeBackup();
    mkdirSync(nodeFolder(2), { recursive: true });
    await (await lockForTool(nodeFolder(2))).release();
    await snapshotRestoreCommand(backupFile(), { config, id: 2 });
    expect(readdirSync(join(folder, 'data'))).toEqual(['node-2']);
    expect(output).toContain('into node 2 of cluster');
    await expect(snapshotRestoreCommand(backupFile(), { config, id: 9 })).rejects.toThrow(UsageError);
  });

  it.skipIf(mountSkipReason() !== '')(
    'restore and recover work in a data directory that is a mount point',
    async () => {
      await makeBackup();
      mountMemory(nodeFolder(1), `size=${6 * SEGMENT_BYTES}`);
      mkdirSync(join(nodeFolder(1), 'lost+found'));
      const names = ['LOCK', 'lost+found', 'meta', 'snapshots', 'wal'];
      await snapshotRestoreCommand(backupFile(), { config });
      expect(readdirSync(nodeFolder(1))).toEqual(names);
      await recoverCommand({ config, id: 1, forceNewCluster: true, yes: true });
      expect(readdirSync(nodeFolder(1))).toEqual([
        names[0],
        expect.stringMatching(/^before-recovery-/),
        ...names.slice(1),
      ]);
      expect(readdirSync(join(folder, 'data'))).toEqual(['node-1']);
      expect(await logVerifyCommand(nodeFolder(1), { json: false })).toBe(0);
    },
  );

  it.skipIf(process.getuid?.() !== 0)(
    'tools that root runs leave no file that the user of the node cannot read',
    async () => {
      await makeBackup();
      mkdirSync(join(folder, 'data'));
      chownSync(join(folder, 'data'), 1234, 1234);
      const ownersAfter = async (work: Promise<unknown>) => {
        await work;
        const names = readdirSync(join(folder, 'data'), { recursive: true, encoding: 'utf8' });
        return [...new Set(names.map((name) => statSync(join(folder, 'data', name)).uid))];
      };
      expect(await ownersAfter(snapshotRestoreCommand(backupFile(), { config }))).toEqual([1234]);
      expect(await ownersAfter(logVerifyCommand(nodeFolder(1), { json: false }))).toEqual([1234]);
      const elsewhere = join(folder, 'elsewhere');
      writeFileSync(elsewhere, 'of root');
      linkSync(elsewhere, join(nodeFolder(1), 'second name'));
      symlinkSync(folder, join(nodeFolder(1), 'link'));
      await recoverCommand({ config, id: 1, forceNewCluster: true, yes: true });
      expect([elsewhere, folder].map((path) => statSync(path).uid)).toEqual([0, 0]);
      for (const name of ['second name', 'link']) rmSync(join(nodeFolder(1), name));
      expect(await ownersAfter(Promise.resolve())).toEqual([1234]);
    },
  );

  it('restore overwrites nothing', async () => {
    await makeBackup();
    mkdirSync(nodeFolder(3), { recursive: true });
    writeFileSync(join(nodeFolder(3), 'meta'), 'mine');
    await expect(snapshotRestoreCommand(backupFile(), { config })).rejects.toMatchObject({
      code: 'DATA_DIR_NOT_EMPTY',
    });
    expect(readdirSync(join(folder, 'data'))).toEqual(['node-3']);
  });

  it('save fetches a backup from the first node that provides one, and verifies it', async () => {
    const bytes = await makeBackup();
    admin = await createFakeNode(() => ({ status: 200, body: bytes }));
    const file = join(folder, 'saved.snapshot');
    writeConfig('demo', [2, 1], admin.port);
    await snapshotSaveCommand(file, { config, stale: false });
    expect(readFileSync(file).equals(bytes)).toBe(true);
    expect(output).toContain('Saved 2 items, up to entry 10, from node 1');
    await expect(snapshotSaveCommand(file, { config, stale: false })).rejects.toMatchObject({ code: 'FILE_EXISTS' });
  });

  it('save --stale uses the node with the highest applied index, and each command warns of missing writes', async () => {
    const bytes = await makeBackup();
    const at = bytes.length - SNAPSHOT_TRAILER_BYTES;
    const trailer = readSnapshotTrailer(bytes.subarray(at));
    if (trailer === null) throw new Error('the backup has no trailer');
    encodeSnapshotTrailer({ ...trailer, isStale: true }).copy(bytes, at);
    const downloads: string[] = [];
    const nodeAt = (nodeId: number, appliedIndex: number) => (asked: string | object) => {
      if (asked !== '/status') downloads.push(`node ${nodeId}: ${asked}`);
      const replica = { term: 1, leader: 0, clusterId: CLUSTER_ID, appliedIndex };
      return { status: 200, body: asked === '/status' ? { cluster: 'demo', nodeId, ready: false, replica } : bytes };
    };
    admin = await createFakeAdmin(nodeAt(1, 10));
    const behind = await createFakeAdmin(nodeAt(2, 9));
    onTestFinished(() => behind.close());
    writeConfig('demo', [2, 1, 3], admin.port, behind.port);
    await snapshotSaveCommand(join(folder, 'saved.snapshot'), { config, stale: true });
    expect(downloads).toEqual(['node 1: /snapshot?stale']);
    writeConfig('demo', [1, 2, 3]);
    await snapshotInspectCommand(join(folder, 'saved.snapshot'), { json: false });
    await snapshotRestoreCommand(join(folder, 'saved.snapshot'), { config });
    const note = `may be missing acknowledged writes after entry 10, dated ${new Date(TIME_MS).toISOString()}.\n`;
    expect(output.split(note)).toHaveLength(4);
    output = '';
    await snapshotInspectCommand(join(folder, 'saved.snapshot'), { json: true });
    expect(JSON.parse(output)).toMatchObject({ isStale: true, index: 10 });
  });

  it('save writes only to a new file that other users cannot read', async () => {
    const body = await makeBackup();
    const victim = join(folder, 'victim');
    const file = join(folder, 'saved.snapshot');
    writeFileSync(victim, 'mine');
    symlinkSync(victim, `${file}.part`);
    admin = await createFakeNode(() => ({ status: 200, body }));
    writeConfig('demo', [1], admin.port);
    await snapshotSaveCommand(file, { config, stale: false });
    expect(readFileSync(victim, 'utf8')).toBe('mine');
    expect(lstatSync(file).isFile()).toBe(true);
    expect(lstatSync(file).mode & 0o777).toBe(0o600);
  });

  it('save leaves nothing behind when interrupted by Ctrl-C', async () => {
    const bytes = await makeBackup();
    const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
    vi.spyOn(process, 'exit').mockReturnValue(undefined as never);
    const server = createServer((request, response) => {
      if (request.url === '/status') return void response.end('{"cluster":"demo","nodeId":1}');
      response.writeHead(200, { 'content-length': bytes.length });
      response.write(bytes.subarray(0, 100));
    }).listen(0, '127.0.0.1');
    onTestFinished(() => {
      server.close();
    });
    await once(server, 'listening');
    writeConfig('demo', [1], (server.address() as AddressInfo).port);
    const saving = snapshotSaveCommand(join(folder, 'saved.snapshot'), { config, stale: false });
    const partsOf = () => readdirSync(folder).filter((name) => name.startsWith('saved'));
    await vi.waitFor(() => expect(partsOf().flatMap((part) => readdirSync(join(folder, part)))).toHaveLength(1));
    process.emit('SIGINT', 'SIGINT');
    expect([partsOf(), kill.mock.calls]).toEqual([[], [[process.pid, 'SIGINT']]]);
    server.closeAllConnections();
    await expect(saving).rejects.toMatchObject({ code: 'PEER_UNREACHABLE' });
  });

  it('save reports a missing directory without trying another node', async () => {
    const body = await makeBackup();
    admin = await createFakeNode(() => ({ status: 200, body }));
    writeConfig('demo', [1, 2], admin.port);
    await expect(snapshotSaveCommand(join(folder, 'none', 'a'), { config, stale: false })).rejects.toMatchObject({
      code: 'FILE_MISSING',
      message: `the directory ${join(folder, 'none')} does not exist`,
    });
  });

  it('save discards a backup that is corrupt, truncated, or from a different cluster', async () => {
    const bytes = await makeBackup();
    let body = bytes.subarray(0, bytes.length - 10);
    admin = await createFakeNode(() => ({ status: 200, body }));
    writeConfig('demo', [1], admin.port);
    const file = join(folder, 'saved.snapshot');
    await expect(snapshotSaveCommand(file, { config, stale: false })).rejects.toMatchObject({
      code: 'SNAPSHOT_DAMAGED',
    });
    body = bytes;
    writeConfig('other', [1], admin.port);
    await expect(snapshotSaveCommand(file, { config, stale: false })).rejects.toThrow('node 1 of cluster demo');
    expect(readdirSync(folder).filter((name) => name.startsWith('saved'))).toEqual([]);
  });

  it('save reports why no node provided a backup', async () => {
    admin = await createFakeAdmin(() => ({ status: 503, body: { error: 'no leader', code: '', remedy: '' } }));
    writeConfig('demo', [1, 2], admin.port);
    await expect(snapshotSaveCommand(join(folder, 'x'), { config, stale: false })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
      message: expect.stringMatching(/node 1 .*: no leader\n.*node 2 .*: connection refused/),
    });
  });
});

describe('raftkv recover --force-new-cluster', () => {
  const options = (changes: object = {}) => ({ config, id: 1, forceNewCluster: true, yes: true, ...changes });

  it('treats the whole log as committed, creates a single-node cluster, and keeps the old files', async () => {
    const directory = await makeNode(1);
    const before = readFileSync(fileIn(directory, 'wal'));
    await recoverCommand(options());
    expect(output).toContain('the log ends with entry 13 of term 4; entries up to 11 are known to be committed');
    expect(output).toContain('now forms a new cluster with 4 items');
    expect(output).toContain('move the data directories of nodes 2, 3 away');
    const { findings, meta, snapshots, log } = await examineNode({ disk: readOnlyDisk, directory });
    expect(findings.filter(({ fault }) => fault !== null)).toEqual([]);
    expect(meta).toMatchObject({ lifecycle: 'normal', nodeId: 1 });
    expect(meta?.directoryId).toBeGreaterThan(0);
    expect(log).toMatchObject({ lastIndex: 13, hardState: { term: 5, vote: 0, commitIndex: 13 } });
    expect(snapshots).toMatchObject([{ index: 13, term: 4, items: 4 }]);
    const configuration = decodeConfiguration(snapshots[0]?.configuration ?? Buffer.alloc(0), 0);
    expect(configuration).toMatchObject({
      voters: [1],
      learners: [2, 3],
      details: [{ id: 1, directoryId: meta?.directoryId }, { joins: true }, { joins: true }],
    });
    expect([meta?.clusterId, configuration.clusterId]).toEqual([
      configuration.clusterId,
      expect.not.stringMatching(CLUSTER_ID),
    ]);
    const aside = readdirSync(directory).find((name) => name.startsWith('before-recovery-')) ?? '';
    expect(readFileSync(fileIn(join(directory, aside), 'wal')).equals(before)).toBe(true);
    expect(output).toContain(join(directory, aside));
  });

  it('recovers the intact entries that precede corruption', async () => {
    const directory = await makeNode(1);
    const file = fileIn(directory, 'wal');
    flip(file, positionOf(file, 'three'));
    rmSync(join(directory, 'meta'));
    await recoverCommand(options());
    expect(output).toContain('problem: the log file');
    expect(output).toContain('now forms a new cluster with 2 items');
  });

  /** Does what a node does when it starts without an intact `meta`, and returns where it moved the data. */
  async function setAside(directory: string, day: number): Promise<string> {
    const target = join(directory, 'damaged', `2026-01-0${day}T00-00-00.000Z`);
    const node = { disk: fileDisk, directory, clusterName: 'demo', nodeId: 1 };
    await openMeta({ ...node, newDirectoryId: () => 9, onDamage: async () => target });
    return target;
  }
  const loseMeta = (directory: string) => rmSync(join(directory, 'meta'));

  it.each([
    ['missing', loseMeta],
    ['corrupt', (directory: string) => flip(join(directory, 'meta'), 30)],
  ])('uses and keeps the snapshot and the log that were set aside because meta was %s', async (_what, damage) => {
    const directory = await makeNode(1);
    damage(directory);
    const source = await setAside(directory, 1);
    writeFileSync(join(directory, 'damaged', '.DS_Store'), '');
    const before = readFileSync(fileIn(source, 'wal'));
    await logVerifyCommand(directory, { json: false });
    expect(output).toContain(`ends with entry 13 of term 4\nnote       that data is in ${source}; keep it`);
    expect(output).not.toContain('All files are intact');
    await recoverCommand(options());
    expect(output).toContain(`now forms a new cluster with 4 items. Its old files are in ${source} and`);
    expect(readFileSync(fileIn(source, 'wal')).equals(before)).toBe(true);
  });

  it('prefers the copy with the latest write to one that was set aside later', async () => {
    const last = batchOf(3, { d: '', e: '' });
    stampBatchTime(last, ENTRY_HEADER_BYTES, TIME_MS + 1);
    const directory = await makeNode(1, { last });
    loseMeta(directory);
    await setAside(directory, 1);
    await makeNode(1);
    loseMeta(directory);
    await setAside(directory, 2);
    await recoverCommand(options());
    expect(output).toContain('now forms a new cluster with 5 items');
  });

  it('ignores the data that a node set aside before it was repaired', async () => {
    const last = batchOf(3, { d: '', neverCommitted: '' });
    stampBatchTime(last, ENTRY_HEADER_BYTES, TIME_MS + 1);
    const directory = await makeNode(1, { last });
    loseMeta(directory);
    await setAside(directory, 1);
    await makeNode(1);
    await recoverCommand(options());
    expect(output).toContain('now forms a new cluster with 4 items');
  });

  it('uses the data that was set aside if nothing else is left', async () => {
    const directory = await makeNode(1);
    loseMeta(directory);
    await setAside(directory, 1);
    for (const name of ['meta', 'wal', 'snapshots']) rmSync(join(directory, name), { recursive: true });
    await recoverCommand(options());
    expect(output).toContain('now forms a new cluster with 4 items');
  });

  it('leaves a log in place whose snapshot is missing', async () => {
    const directory = await makeNode(1);
    rmSync(fileIn(directory, 'snapshots'));
    const before = contentsOf(join(directory, 'wal'));
    await expect(recoverCommand(options())).rejects.toMatchObject({ code: 'BACKUP_INVALID' });
    expect(contentsOf(join(directory, 'wal'))).toEqual(before);
  });

  it('says where the intact part of a corrupt log ends, so that nodes can be compared', async () => {
    const directory = await makeNode(1);
    writeFileSync(join(directory, 'wal', '0000000000000009.wal'), '');
    await logVerifyCommand(directory, { json: false });
    expect(output).toContain("the node's intact data ends with entry 13 of term 4");
    await recoverCommand(options());
    expect(output).toContain('the log ends with entry 13 of term 4');
  });

  it('reports the snapshot as the end of the data if the log conflicts with it, as recovery applies it', async () => {
    const directory = await makeNode(1);
    // A node that dies while it installs a snapshot still has the log that the snapshot replaces.
    const head = { index: 12, term: 5, logDigest: 7, clusterName: 'demo' };
    const state = new StateMachine();
    await writeSnapshotFile(
      fileDisk,
      join(directory, 'snapshots', snapshotName(12, 5)),
      { ...head, configuration: encodeConfiguration(initialMembers, 0) },
      (write) => writeState(state, write),
    );
    for (const prepare of [async () => {}, async () => loseMeta(directory), () => setAside(directory, 1)]) {
      await prepare();
      output = '';
      await logVerifyCommand(directory, { json: false });
      expect(output).toContain("the node's intact data ends with entry 12 of term 5");
    }
    await recoverCommand(options());
    expect(output).toMatch(/the log ends with entry 12 of term 5.*a new cluster with 0 items/s);
  });

  it('changes nothing without the flag, without confirmation, or while the node is running', async () => {
    const directory = await makeNode(1);
    utimesSync(join(directory, 'meta'), 1, 1);
    const before = contentsOf(join(directory, 'wal'));
    await expect(recoverCommand(options({ forceNewCluster: false }))).rejects.toThrow(UsageError);
    await expect(recoverCommand(options({ yes: false }))).rejects.toThrow(UsageError);
    await expect(recoverCommand(options({ id: 9 }))).rejects.toThrow(UsageError);
    await expect(recoverCommand(options({ id: 2 }))).rejects.toMatchObject({ code: 'FILE_MISSING' });
    const lock = await lockForTool(directory);
    await expect(recoverCommand(options())).rejects.toMatchObject({ code: 'DATA_DIR_LOCKED' });
    await lock.release();
    expect(contentsOf(join(directory, 'wal'))).toEqual(before);
    expect(readdirSync(join(folder, 'data'))).toEqual(['node-1']);
  });

  it('rejects a node that has no data or belongs to a different cluster', async () => {
    mkdirSync(nodeFolder(2), { recursive: true });
    await expect(recoverCommand(options({ id: 2 }))).rejects.toMatchObject({ code: 'DATA_DIR_FOREIGN' });
    await makeNode(1);
    writeConfig('other', [1]);
    await expect(recoverCommand(options())).rejects.toMatchObject({ code: 'DATA_DIR_FOREIGN' });
  });
});

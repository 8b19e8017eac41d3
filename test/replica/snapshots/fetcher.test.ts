import { beforeEach, describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../src/raft/state/configuration.ts';
import { type Core, emptyEffects, type Leadership } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import type { Loop } from '../../../src/replica/node-loop.ts';
import { SnapshotFetcher } from '../../../src/replica/snapshots/fetcher.ts';
import { decodeSnapshotMessage, type SnapshotChunkRequest } from '../../../src/replica/snapshots/snapshot-wire.ts';
import { openSnapshots } from '../../../src/storage/snapshots/files.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { QUOTA_EXCEEDED } from '../../support/system-error.ts';
import { coreOf } from '../cores.ts';
import { batchOf, beginSession, contextOf, loopOf, ManualClock, microtasks } from '../support.ts';

const LEADER = 1;
const WANTED = { from: LEADER, index: 9, term: 3 };
const PIECE_BYTES = 256;
const IN_FLIGHT = 3;
const RETRY_MS = 300;

const CLUSTER_ID = 'a'.repeat(32);
const MEMBERS = encodeConfiguration(createVoterConfiguration([1, 2], [], CLUSTER_ID), 0);

const stores = (disk: MemoryDisk, clusterName = 'test') =>
  openSnapshots({ disk, directory: '/s', clusterName, logger: silentLogger, onDamage: async () => '/damaged' });

/** Creates a state and a snapshot file that contains it. */
async function sourceFile(
  salt = '',
  { clusterName = 'test', configuration = MEMBERS, chunkBytesSkipped = 0 } = {},
): Promise<{ hash: string; file: Buffer }> {
  const stateMachine = new StateMachine();
  beginSession(stateMachine, 1, 1);
  for (let i = 1; i <= 20; i++) {
    const bytes = batchOf(`key${i}`, `${salt}${'v'.repeat(100)}`, { sequence: i, op: Op.set });
    stateMachine.apply(bytes, ENTRY_HEADER_BYTES, i, null);
  }
  const disk = new MemoryDisk();
  const snapshots = await stores(disk, clusterName);
  const writer = await snapshots.write({ ...WANTED, configuration, logDigest: 0 });
  const iterator = stateMachine.beginSnapshot();
  for (let chunk = iterator.next(300); chunk !== null; chunk = iterator.next(300))
    await writer.write(chunk.subarray(chunkBytesSkipped));
  iterator.close();
  const { path } = await writer.finish();
  return { hash: stateMachine.hash(), file: disk.contentOf(path) };
}

describe('fetching a snapshot', () => {
  let clock: ManualClock;
  let disk: MemoryDisk;
  let asked: (SnapshotChunkRequest & { to: number })[];
  /** Whether the fake core installs the snapshot that it is given. */
  let isNeeded: boolean;
  let loaded: string[];
  let fatal: unknown[];
  let core: Core;
  let loop: Loop;
  let fetcher: SnapshotFetcher;
  let file: Buffer;
  let hash: string;
  /** While this is an array, writes to the file being received are held in it. */
  let heldWrites: (() => void)[] | null;

  beforeEach(async () => {
    ({ file, hash } = await sourceFile());
    clock = new ManualClock();
    heldWrites = null;
    disk = new MemoryDisk({
      schedule(operation, complete) {
        const isHeld = operation.kind === 'write' && operation.path.endsWith('.part');
        if (isHeld && heldWrites !== null) heldWrites.push(complete);
        else queueMicrotask(complete);
      },
    });
    asked = [];
    isNeeded = true;
    loaded = [];
    fatal = [];
    core = coreOf(2);
    core.leader = LEADER;
    const context = contextOf({
      // End iterations immediately, so that `microtasks` waits for a whole file.
      clock: { ...clock.forProcess(() => true), endOfIteration: queueMicrotask },
      snapshots: await stores(disk),
      meta: { clusterId: CLUSTER_ID },
      timing: { electionTimeoutMs: RETRY_MS },
      limits: { transferChunkBytes: PIECE_BYTES, transferChunksMax: IN_FLIGHT },
      transport: {
        sendSnapshotFrame(to, frame) {
          const message = decodeSnapshotMessage(Buffer.concat(frame), 2);
          return message.kind === 'read' && asked.push({ ...message, to }) > 0;
        },
      },
    });
    let received = '';
    loop = loopOf(core, {
      step(input) {
        if (input.kind !== 'snapshotReceived') throw new Error(`the input ${input.kind}`);
        received = `${input.index}@${input.term}`;
        return {
          ...emptyEffects(),
          install: isNeeded ? { index: input.index, term: input.term, resetLog: true } : null,
        };
      },
      fail: (error) => fatal.push(error),
    });
    fetcher = new SnapshotFetcher(context, loop, { install: (state) => loaded.push(`${received} ${state.hash()}`) });
  });

  const offsets = () => asked.splice(0).map(({ offset }) => offset);

  function answer(offset: number, from = LEADER, source = file, length = PIECE_BYTES): void {
    const bytes = source.subarray(offset, offset + length);
    const { index, term } = WANTED;
    fetcher.receive(from, { kind: 'piece', index, term, offset, byteLength: source.length, bytes });
  }

  const gone = (from: number, index = WANTED.index) =>
    fetcher.receive(from, { kind: 'gone', index, term: WANTED.term });

  /** Serves all chunk requests in order. */
  async function serve(source = file): Promise<void> {
    for (let next = asked.shift(); next !== undefined; next = asked.shift()) {
      answer(next.offset, next.to, source, next.length);
      await microtasks();
    }
  }

  async function want(wanted = WANTED): Promise<void> {
    fetcher.handleOffer(wanted);
    await microtasks();
  }

  async function passMs(ms: number): Promise<void> {
    for (let at = 0; at < ms; at += 10) {
      clock.moveTo(clock.nowMs + 10);
      fetcher.onTimer(clock.nowMs);
      await microtasks();
    }
  }

  it('requests one chunk until the size is known, then several ahead, and finally installs the state', async () => {
    await want();
    expect(offsets()).toEqual([0]);
    answer(0);
    await microtasks();
    expect(offsets()).toEqual([PIECE_BYTES, 2 * PIECE_BYTES, 3 * PIECE_BYTES]);
    answer(PIECE_BYTES);
    await microtasks();
    expect(asked).toEqual([expect.objectContaining({ to: LEADER, offset: 4 * PIECE_BYTES, length: PIECE_BYTES })]);
    answer(2 * PIECE_BYTES);
    answer(3 * PIECE_BYTES);
    await microtasks();
    await serve();
    expect(loaded).toEqual([`9@3 ${hash}`]);
    expect([fetcher.progress, fatal]).toEqual(['', []]);
    await passMs(2 * RETRY_MS);
    expect(asked).toEqual([]);
  });

  it('does not install a state that the core no longer needs', async () => {
    isNeeded = false;
    await want();
    await serve();
    expect([loaded, fetcher.progress, fatal]).toEqual([[], '', []]);
  });

  it('keeps chunks in order if they arrive between a disconnect and the end of a slow write', async () => {
    await want();
    heldWrites = [];
    answer(0);
    await microtasks();
    expect(heldWrites).toHaveLength(1);
    offsets();
    fetcher.onSnapshotConnectionUp(LEADER);
    answer(PIECE_BYTES);
    const [release] = heldWrites;
    heldWrites = null;
    release?.();
    await microtasks();
    await serve();
    await passMs(2 * RETRY_MS);
    await serve();
    expect([loaded, fatal]).toEqual([[`9@3 ${hash}`], []]);
  });

  it('waits for its own disk without repeating requests, and keeps probing the leader', async () => {
    await want();
    answer(0);
    await microtasks();
    heldWrites = [];
    answer(PIECE_BYTES);
    offsets();
    await passMs(10 * RETRY_MS);
    expect(asked.splice(0).map(({ length }) => length)).toEqual(Array(10).fill(0));
    const [release] = heldWrites;
    heldWrites = null;
    release?.();
    await microtasks();
    expect(offsets()).toEqual([4 * PIECE_BYTES]);
  });

  it('requests no chunk twice, even if each takes longer than any timeout', async () => {
    const pieces = Math.ceil(file.length / PIECE_BYTES);
    const sent: number[] = [];
    await want();
    for (let next = asked.shift(); next !== undefined; next = asked.shift()) {
      if (next.length > 0) {
        sent.push(next.offset);
        await passMs(20 * RETRY_MS);
      }
      answer(next.offset, next.to, file, next.length);
      await microtasks();
    }
    expect(sent).toEqual(Array.from({ length: pieces }, (_, i) => i * PIECE_BYTES));
    expect(loaded).toEqual([`9@3 ${hash}`]);
  });

  it('requests a chunk again if it is still missing when a later request is answered', async () => {
    await want();
    answer(0);
    await microtasks();
    offsets();
    await passMs(RETRY_MS);
    const [nothing] = asked.splice(0);
    expect(nothing).toMatchObject({ offset: 4 * PIECE_BYTES, length: 0 });
    answer(PIECE_BYTES);
    answer(4 * PIECE_BYTES, LEADER, file, 0);
    expect(asked.map(({ offset }) => offset)).toEqual([2, 3].map((piece) => piece * PIECE_BYTES));
    await microtasks();
    await serve();
    expect(loaded).toEqual([`9@3 ${hash}`]);
  });

  it('resends its requests immediately after reconnecting to the leader, and only then', async () => {
    await want();
    answer(0);
    await microtasks();
    offsets();
    fetcher.onSnapshotConnectionUp(3);
    expect(asked).toEqual([]);
    fetcher.onSnapshotConnectionUp(LEADER);
    expect(offsets()).toEqual([1, 2, 3].map((piece) => piece * PIECE_BYTES));
  });

  it('ignores chunks that are out of order, from another node or of another snapshot', async () => {
    await want();
    answer(0);
    await microtasks();
    offsets();
    answer(2 * PIECE_BYTES);
    answer(PIECE_BYTES, 3);
    const piece = { offset: PIECE_BYTES, byteLength: file.length, bytes: Buffer.alloc(PIECE_BYTES) };
    fetcher.receive(LEADER, { kind: 'piece', index: 8, term: 3, ...piece });
    fetcher.receive(LEADER, { kind: 'piece', index: 9, term: 2, ...piece });
    await passMs(RETRY_MS);
    await serve();
    expect(loaded).toEqual([`9@3 ${hash}`]);
  });

  it('continues without a leader, and resumes if the same leader returns after another', async () => {
    await want();
    for (const offset of [0, PIECE_BYTES]) answer(offset);
    await microtasks();
    core.leader = 0;
    fetcher.onTimer(clock.nowMs);
    expect(fetcher.progress).not.toBe('');
    core.leader = 3;
    fetcher.onTimer(clock.nowMs);
    expect(fetcher.progress).toBe('');
    offsets();
    answer(2 * PIECE_BYTES);
    await want();
    expect(asked[0]?.offset).toBe(2 * PIECE_BYTES);
    await serve();
    expect(loaded).toEqual([`9@3 ${hash}`]);
  });

  it('restarts if another node offers a snapshot at the same index, since the files differ', async () => {
    const other = await sourceFile('other');
    await want();
    answer(0);
    await microtasks();
    offsets();
    await want({ ...WANTED, from: 3 });
    expect(asked).toEqual([expect.objectContaining({ to: 3, offset: 0 })]);
    await serve(other.file);
    expect(loaded).toEqual([`9@3 ${other.hash}`]);
  });

  it('stops if the leader no longer has the file, until it offers another', async () => {
    await want();
    gone(3);
    gone(LEADER, 8);
    expect(fetcher.progress).not.toBe('');
    gone(LEADER);
    expect(fetcher.progress).toBe('');
  });

  it.each([
    ['a file that does not verify', 'damage'],
    ['a full disk', 'ENOSPC'],
    ['an exceeded quota', QUOTA_EXCEEDED],
  ])('pauses after %s, then fetches the whole file again', async (_, what) => {
    const damaged = Buffer.from(file);
    damaged[1000] = (damaged[1000] ?? 0) ^ 1;
    if (what !== 'damage') disk.failOnce(what, ({ kind, position }) => kind === 'write' && position > 500);
    await want();
    await serve(what === 'damage' ? damaged : file);
    expect([loaded, fetcher.progress, fatal]).toEqual([[], '', []]);
    expect(disk.paths()).toEqual([]);
    await passMs(900);
    await want();
    expect(asked).toEqual([]);
    await passMs(100);
    await want();
    expect(asked[0]?.offset).toBe(0);
    await serve();
    expect([loaded, fatal]).toEqual([[`9@3 ${hash}`], []]);
  });

  it.each([
    ['has no members', { configuration: Buffer.from('{}') }],
    [
      'is of another history',
      { configuration: encodeConfiguration(createVoterConfiguration([1], [], 'b'.repeat(32)), 0) },
    ],
    ['is of another cluster', { clusterName: 'other' }],
    ['contains no state', { chunkBytesSkipped: 1 }],
  ])('discards a file that %s, and keeps running', async (_, forgery) => {
    await want();
    await serve((await sourceFile('', forgery)).file);
    expect([loaded, fetcher.progress, fatal, disk.paths()]).toEqual([[], '', [], []]);
    await passMs(1000);
    await want();
    await serve();
    expect([loaded, fatal]).toEqual([[`9@3 ${hash}`], []]);
  });

  it('discards a file that arrives after this node has been elected', async () => {
    await want();
    core.leading = {} as Leadership;
    await serve();
    expect([loaded, fetcher.progress, fatal, disk.paths()]).toEqual([[], '', [], []]);
  });

  it('buffers no more chunks for a slow disk than it requests ahead, however many arrive', async () => {
    const bytes = Buffer.alloc(PIECE_BYTES);
    const { index, term } = WANTED;
    await want();
    heldWrites = [];
    for (let offset = 0; offset < 100 * PIECE_BYTES; offset += PIECE_BYTES)
      fetcher.receive(LEADER, { kind: 'piece', index, term, offset, byteLength: 1e9, bytes });
    await passMs(10);
    offsets();
    for (const release of heldWrites.splice(0)) release();
    heldWrites = null;
    await passMs(10);
    expect(asked[0]?.offset).toBe(IN_FLIGHT * PIECE_BYTES);
  });

  it.each(['write', 'sync', 'rename', 'syncDirectory'])(
    'reports one fatal error if the disk fails on a %s',
    async (kind) => {
      await want();
      disk.fault = (operation) => (operation.kind === kind ? 'EIO' : null);
      await serve();
      expect(fatal).toEqual([expect.objectContaining({ code: 'EIO' })]);
      expect(loaded).toEqual([]);
    },
  );

  it('sends periodic probes while verifying and loading, so that the leader does not time out', async () => {
    await want();
    const pieces = Math.ceil(file.length / PIECE_BYTES);
    for (let piece = 0; piece < pieces - 1; piece++) {
      answer(piece * PIECE_BYTES);
      await microtasks();
    }
    offsets();
    heldWrites = [];
    answer((pieces - 1) * PIECE_BYTES);
    await passMs(2.5 * RETRY_MS);
    const nothing = expect.objectContaining({ to: LEADER, offset: file.length, length: 0 });
    expect(asked.splice(0)).toEqual([nothing, nothing]);
    const end = { kind: 'piece', index: 9, term: 3, offset: file.length, byteLength: file.length } as const;
    fetcher.receive(LEADER, { ...end, bytes: Buffer.alloc(0) });
    heldWrites[0]?.();
    await microtasks();
    await passMs(2 * RETRY_MS);
    expect([asked, loaded, fatal]).toEqual([[], [`9@3 ${hash}`], []]);
  });

  it('sends nothing once the node stops', async () => {
    await want();
    heldWrites = [];
    answer(0);
    answer(PIECE_BYTES);
    await microtasks();
    let stopped = false;
    Object.assign(loop, { run() {}, fail() {} });
    fetcher.onReplicaStopped();
    const stopping = loop.whenBackgroundDone().then(() => {
      stopped = true;
    });
    await microtasks();
    expect(stopped).toBe(false);
    offsets();
    for (const write of heldWrites.splice(0)) write();
    await microtasks();
    for (const write of heldWrites.splice(0)) write();
    await stopping;
    await want({ ...WANTED, index: 20 });
    expect([asked, loaded, fatal]).toEqual([[], [], []]);
  });
});

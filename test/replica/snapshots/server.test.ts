import { beforeEach, describe, expect, it } from 'vitest';
import type { Core } from '../../../src/raft/state/core.ts';
import { SnapshotServer } from '../../../src/replica/snapshots/server.ts';
import { decodeSnapshotMessage, type SnapshotMessage } from '../../../src/replica/snapshots/snapshot-wire.ts';
import type { Snapshots } from '../../../src/storage/snapshots/types.ts';
import { contextOf, loopOf, ManualClock, microtasks } from '../support.ts';

const STALLED_MS = 3000;
const PIECE_BYTES_MAX = 100;
const FILE = Buffer.from(Array.from({ length: 250 }, (_, i) => i));

/** A snapshot store with a few files, whose reads complete only when the test allows. */
class FakeSnapshots implements Pick<Snapshots, 'read' | 'hold' | 'verify'> {
  readonly indexes = new Set<number>();
  readonly holds = new Map<number, number>();
  readonly reads: (() => void)[] = [];
  readonly verified: number[] = [];
  readFailure: Error | null = null;

  read(index: number, _term: number, offset: number, length: number) {
    return new Promise<{ bytes: Buffer; byteLength: number } | null>((resolve, reject) => {
      this.reads.push(() => {
        if (this.readFailure !== null) reject(this.readFailure);
        else if (!this.indexes.has(index)) resolve(null);
        else resolve({ bytes: FILE.subarray(offset, offset + length), byteLength: FILE.length });
      });
    });
  }

  hold(index: number): (() => void) | null {
    if (!this.indexes.has(index)) return null;
    const add = (count: number) => void this.holds.set(index, (this.holds.get(index) ?? 0) + count);
    add(1);
    return () => add(-1);
  }

  async verify(index: number): Promise<void> {
    this.verified.push(index);
  }
}

describe('serving a snapshot', () => {
  let clock: ManualClock;
  let snapshots: FakeSnapshots;
  let progress: Map<number, { state: string }>;
  let sent: { to: number; message: SnapshotMessage }[];
  let stalled: number[];
  let fatal: unknown[];
  let loop: ReturnType<typeof loopOf>;
  let server: SnapshotServer;

  beforeEach(() => {
    clock = new ManualClock();
    snapshots = new FakeSnapshots();
    snapshots.indexes.add(9);
    progress = new Map();
    sent = [];
    stalled = [];
    fatal = [];
    const context = contextOf({
      clock: clock.forProcess(() => true),
      snapshots,
      timing: { electionTimeoutMs: STALLED_MS / 10 },
      limits: { transferChunkBytes: PIECE_BYTES_MAX },
      transport: {
        sendSnapshotFrame: (to, frame) =>
          sent.push({ to, message: decodeSnapshotMessage(Buffer.concat(frame), 1) }) > 0,
      },
    });
    loop = loopOf({ leading: { progress } } as unknown as Core, {
      onStep(input) {
        if (input.kind === 'snapshotStalled') stalled.push(input.peer);
      },
      fail(error) {
        fatal.push(error);
        Object.assign(loop, { stopReason: { kind: 'failed' } });
      },
    });
    server = new SnapshotServer(context, loop);
  });

  const ask = (from: number, offset: number, index = 9, length = PIECE_BYTES_MAX) =>
    server.receive(from, { kind: 'read', index, term: 2, offset, length });

  async function answerReads(): Promise<void> {
    await microtasks();
    for (let read = snapshots.reads.shift(); read !== undefined; read = snapshots.reads.shift()) {
      read();
      await microtasks();
    }
  }

  const described = () =>
    sent.splice(0).map(({ to, message }) => {
      if (message.kind !== 'piece') return `${to} ${message.kind} ${message.index}`;
      expect(message.bytes.equals(FILE.subarray(message.offset, message.offset + message.bytes.length))).toBe(true);
      return `${to} ${message.offset}+${message.bytes.length} of ${message.byteLength}`;
    });

  it('serves each follower in request order, one read at a time, within the chunk size limit', async () => {
    ask(2, 0, 9, 1e9);
    ask(3, 100);
    ask(2, 200);
    await microtasks();
    expect(snapshots.reads).toHaveLength(2);
    await answerReads();
    expect(described()).toEqual(['2 0+100 of 250', '3 100+100 of 250', '2 200+50 of 250']);
    expect([stalled, fatal]).toEqual([[], []]);
  });

  it('reports a deleted snapshot and has the follower probed again', async () => {
    ask(2, 0, 8);
    await answerReads();
    expect(described()).toEqual(['2 gone 8']);
    expect(stalled).toEqual([2]);
    expect(snapshots.holds.size).toBe(0);
  });

  it('pins a file for each reader until it requests another or goes silent', async () => {
    snapshots.indexes.add(20);
    for (const offset of [0, 100]) for (const from of [2, 3]) ask(from, offset);
    expect(snapshots.holds).toEqual(new Map([[9, 2]]));
    ask(3, 0, 20);
    expect(snapshots.holds).toEqual(
      new Map([
        [9, 1],
        [20, 1],
      ]),
    );
    await answerReads();
    clock.moveTo(clock.nowMs + STALLED_MS - 1);
    ask(3, 100, 20);
    server.onTimer(clock.nowMs);
    clock.moveTo(clock.nowMs + 1);
    server.onTimer(clock.nowMs);
    expect([...snapshots.holds.values()]).toEqual([0, 1]);
    clock.moveTo(clock.nowMs + STALLED_MS);
    server.onTimer(clock.nowMs);
    server.onTimer(clock.nowMs);
    expect([...snapshots.holds.values()]).toEqual([0, 0]);
    expect(stalled).toEqual([]);
  });

  it('periodically probes a follower that was offered a snapshot but sends no requests', () => {
    progress.set(2, { state: 'snapshot' });
    progress.set(3, { state: 'replicate' });
    for (let ms = 0; ms < 2.5 * STALLED_MS; ms += 100) {
      server.onTimer(clock.nowMs);
      clock.moveTo(clock.nowMs + 100);
    }
    expect(stalled).toEqual([2, 2]);
  });

  it('keeps the file of a silent follower pinned for as long as the follower needs it', async () => {
    progress.set(2, { state: 'snapshot' });
    ask(2, 0);
    await answerReads();
    clock.moveTo(clock.nowMs + 2 * STALLED_MS);
    server.onTimer(clock.nowMs);
    expect([snapshots.holds.get(9), stalled]).toEqual([1, [2]]);
    progress.set(2, { state: 'replicate' });
    clock.moveTo(clock.nowMs + STALLED_MS);
    server.onTimer(clock.nowMs);
    expect(snapshots.holds.get(9)).toBe(0);
  });

  it('verifies the file that a reader restarts after receiving all of it, even if it is not the newest', async () => {
    snapshots.indexes.add(20);
    for (const offset of [0, 100, 200]) ask(2, offset);
    await answerReads();
    expect(snapshots.verified).toEqual([]);
    ask(2, 0);
    await answerReads();
    ask(2, 100);
    await answerReads();
    expect([snapshots.verified, fatal]).toEqual([[9], []]);
    expect(described()).toHaveLength(5);
  });

  it('does not verify the file for a reader that has only sent a probe', async () => {
    ask(2, FILE.length, 9, 0);
    await answerReads();
    ask(2, 0);
    await answerReads();
    expect(snapshots.verified).toEqual([]);
  });

  it('serves other followers while verifying the file for one', async () => {
    for (const offset of [0, 100, 200]) ask(2, offset);
    await answerReads();
    sent = [];
    snapshots.verify = () => new Promise(() => {});
    ask(2, 0);
    ask(3, 0);
    await answerReads();
    expect(described()).toEqual(['3 0+100 of 250']);
  });

  it('reports a fatal error if the disk fails, and serves no more requests', async () => {
    snapshots.readFailure = Object.assign(new Error('EIO'), { code: 'EIO' });
    ask(2, 0);
    await answerReads();
    expect(fatal).toEqual([expect.objectContaining({ code: 'EIO' })]);
    snapshots.readFailure = null;
    ask(2, 0);
    await answerReads();
    expect(sent).toEqual([]);
    await loop.whenBackgroundDone();
  });

  it('finishes stopping only when no read is in flight', async () => {
    ask(2, 0);
    await microtasks();
    let stopped = false;
    const stopping = loop.whenBackgroundDone().then(() => {
      stopped = true;
    });
    await microtasks();
    expect(stopped).toBe(false);
    await answerReads();
    await stopping;
  });
});

import { beforeEach, describe, expect, it } from 'vitest';
import type { RaftkvError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { HeldLock, type LockFiles } from '../../../src/storage/lock/held-lock.ts';
import { HEARTBEAT_MS, LEASE_MS, TAKEOVER_WAIT_MS } from '../../../src/storage/lock/protocol.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { Random } from '../../support/random.ts';
import { type LockProcess, LockWorld, type Machine } from './lock-world.ts';

/** Tests which process takes over the lock, and when, on simulated machines. */

const machine = (boot: string, pidNamespace: string): Machine => ({ place: { boot, pidNamespace }, rate: 1 });
const HERE = machine('boot 1', 'namespace 1');
const OTHER_CONTAINER = machine('boot 1', 'namespace 2');
const OTHER_HOST = machine('boot 2', 'namespace 1');
const UNKNOWN: Machine = { place: null, rate: 1 };

const FILE_MS = 1;
/** Long enough for a few file operations, but shorter than one poll for a heartbeat. */
const AT_ONCE_MS = 100;

let world: LockWorld;
let created: (by: LockProcess) => void;

beforeEach(() => {
  created = () => {};
  const disk = { delayMs: () => FILE_MS, isFull: () => false };
  world = new LockWorld({ random: new Random(1), ...disk, created: (by) => created(by) });
});

const pass = (ms: number) => world.run(world.nowMs + ms);

async function holder(on: Machine): Promise<LockProcess> {
  const first = world.start(on, 1);
  await pass(AT_ONCE_MS);
  expect(first.state).toBe('holding');
  return first;
}

/** Returns how long a process took to acquire the lock or be rejected. */
async function outcome(contender: LockProcess): Promise<number> {
  const startedMs = world.nowMs;
  while (contender.state === 'contending') await pass(10);
  return world.nowMs - startedMs;
}

describe('a contender in the same pid namespace', () => {
  it('is rejected immediately while the holder is alive, even if it is paused', async () => {
    const first = await holder(HERE);
    first.pause(60_000);
    await pass(30_000);
    const second = world.start(HERE, 2);
    expect(await outcome(second)).toBeLessThan(AT_ONCE_MS);
    expect(second.error).toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining('process 1 on host host, since 2026-01-01T00:00:00.000Z'),
      remedy: expect.stringContaining('process 1 '),
    });
    expect(second.watched).toEqual([]);
  });

  it.each([1, 2])('takes over from a dead process immediately, as pid %i', async (pid) => {
    (await holder(HERE)).kill();
    const second = world.start(HERE, pid);
    expect(await outcome(second)).toBeLessThan(AT_ONCE_MS);
    expect(second).toMatchObject({ state: 'holding', number: 2, watched: [] });
    expect([...world.files.keys()]).toEqual(['0000000002']);
  });

  it('waits if a claimant died, because the previous holder may not have noticed the claim', async () => {
    const first = await holder(OTHER_CONTAINER);
    first.pause(TAKEOVER_WAIT_MS + 2_000);
    created = (by) => by.kill();
    const claimant = world.start(HERE, 1);
    await outcome(claimant);
    expect(first.isDead).toBe(false);
    created = () => {};
    const next = world.start(HERE, 1);
    expect(await outcome(next)).toBeGreaterThan(TAKEOVER_WAIT_MS);
    expect(next.state).toBe('holding');
  });
});

describe.each([
  ['another pid namespace of the machine', OTHER_CONTAINER],
  ['another host, or the machine before it was restarted', OTHER_HOST],
  ['a system without pid scope information', UNKNOWN],
])('a contender, after a holder of %s,', (_where, elsewhere) => {
  it('is rejected as soon as it sees a heartbeat', async () => {
    await holder(elsewhere);
    const second = world.start(HERE, 1);
    expect(await outcome(second)).toBeLessThan(HEARTBEAT_MS + 500);
    expect(second.error).toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining('process 1 on host host, since 2026-01-01T00:00:00.000Z'),
    });
    expect(second.watched).toHaveLength(1);
  });

  it('takes over only after heartbeats have stopped for long enough', async () => {
    (await holder(elsewhere)).kill();
    const second = world.start(HERE, 1);
    const tookMs = await outcome(second);
    expect(tookMs).toBeGreaterThanOrEqual(TAKEOVER_WAIT_MS);
    expect(tookMs).toBeLessThan(TAKEOVER_WAIT_MS + 1_000);
    expect(second).toMatchObject({ state: 'holding', number: 2 });
  });

  it('takes over a released lock immediately', async () => {
    const first = await holder(elsewhere);
    void first.release();
    await pass(AT_ONCE_MS);
    const second = world.start(HERE, 1);
    expect(await outcome(second)).toBeLessThan(AT_ONCE_MS);
    expect(second).toMatchObject({ state: 'holding', watched: [] });
  });

  it('competes with others so that exactly one takes over', async () => {
    (await holder(elsewhere)).kill();
    const contenders = [HERE, HERE, OTHER_HOST, UNKNOWN].map((each, i) => world.start(each, 10 + i));
    for (const each of contenders) await outcome(each);
    expect(contenders.filter((each) => each.state === 'holding')).toHaveLength(1);
  });
});

it('a record that was never written counts as stale after the same wait', async () => {
  world.files.set('0000000007', '');
  const first = world.start(HERE, 1);
  const tookMs = await outcome(first);
  expect(tookMs).toBeGreaterThanOrEqual(TAKEOVER_WAIT_MS);
  expect(first).toMatchObject({ state: 'holding', number: 8, watched: [null] });
});

describe('a holder that was paused', () => {
  it('exits before acting if another process took the lock, and names that process', async () => {
    const first = await holder(OTHER_HOST);
    first.pause(TAKEOVER_WAIT_MS + 5_000);
    const second = world.start(HERE, 7);
    await outcome(second);
    expect(second.act()).toBe(true);
    await pass(6_000);
    expect(first.act()).toBe(false);
    expect(first.error).toMatchObject({
      code: 'DATA_DIR_LOST',
      message: expect.stringContaining('it was taken by process 7 on host host, since 2026-01-01T00:00:00.000Z'),
    });
    expect(second.act()).toBe(true);
  });

  it.each(['pause', 'suspend'] as const)('continues if no other process took the lock: %s', async (kind) => {
    const first = await holder(HERE);
    first[kind](60_000);
    await pass(60_000);
    const { files } = world;
    const before = files.get('0000000001');
    expect(first.act()).toBe(true);
    // The holder renewed the lock before acting.
    expect(files.get('0000000001')).not.toBe(before);
  });

  it('exits if it resumes just before the takeover, and the claimant waits for that', async () => {
    const first = await holder(OTHER_HOST);
    first.pause(60_000);
    let claimedMs = 0;
    created = () => {
      claimedMs = world.nowMs;
      // Its renewal takes effect before the claimant reads its record again.
      first.wakeIn(0);
    };
    const second = world.start(HERE, 1);
    await outcome(second);
    expect(first.error).toMatchObject({ code: 'DATA_DIR_LOST' });
    expect(second.state).toBe('holding');
    expect(world.nowMs - claimedMs).toBeGreaterThan(TAKEOVER_WAIT_MS);
  });
});

describe('an unresponsive disk', () => {
  /** Lock files that are held by generation 1. */
  function files(fail: () => Error | null) {
    const each: LockFiles = {
      performSync(operation) {
        const error = fail();
        if (error !== null) throw error;
        return operation.kind === 'list' ? ['0000000001'] : true;
      },
      perform: async (operation) => each.performSync(operation),
    };
    return each;
  }

  function hold(fail: () => Error | null) {
    const clock = createManualClock();
    const lost: RaftkvError[] = [];
    const identity = { pid: 1, host: 'h', since: '', id: '', place: null, started: null };
    const onLost = (error: RaftkvError) => void lost.push(error);
    const options = { directory: 'd', files: files(fail), clock: clock.clock, logger: silentLogger, identity, onLost };
    const lock = new HeldLock(options, { generation: 1, renewedAtMs: 0, renewedAtWallMs: 0, beat: 0 });
    return { clock, lock, lost };
  }

  it('is tolerated for a few seconds', async () => {
    let error: Error | null = new Error('EIO');
    const { clock, lock, lost } = hold(() => error);
    for (let i = 0; i < 3; i++) {
      clock.advance(HEARTBEAT_MS);
      await new Promise(setImmediate);
    }
    expect(lock.check()).toBe(true);
    error = null;
    clock.advance(HEARTBEAT_MS / 2);
    await new Promise(setImmediate);
    clock.advance(LEASE_MS);
    expect(lock.check()).toBe(true);
    expect(lost).toEqual([]);
  });

  it('terminates the process with the disk error once the lease expires', () => {
    const { clock, lock, lost } = hold(() => new Error('EIO'));
    clock.advance(LEASE_MS - 1);
    expect(lock.check()).toBe(true);
    clock.advance(1);
    expect(lock.check()).toBe(false);
    expect(lock.check()).toBe(false);
    expect(lost).toMatchObject([{ code: 'DATA_DIR_LOST', cause: { message: 'EIO' } }]);
    expect(clock.pending()).toBe(0);
  });

  it('does not cause a lost lock after a release', async () => {
    const { clock, lock, lost } = hold(() => null);
    await lock.release();
    clock.advance(LEASE_MS);
    expect(lock.check()).toBe(false);
    expect(lost).toEqual([]);
  });
});

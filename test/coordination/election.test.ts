import { once } from 'node:events';
import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { connect } from '../../src/client/main.ts';
import type { Leadership } from '../../src/coordination/election.ts';
import { currentLeader, lead, lock, tryLock } from '../../src/coordination/main.ts';
import { joinQueue } from '../../src/coordination/tickets.ts';
import { newLibraryClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { turn } from '../support/text-client.ts';
import { runForLeadership, takeLock, waitForLock } from './support.ts';

const TTL = { ttlSeconds: 100 };
const POLL_MS = 250;
/** The delay after a release before the first check for a new holder. */
const HANDOFF_POLL_MS = 8;

/** Calls through the same client object would queue locally instead of competing in the cluster. */
const asAnotherClient = (store: Client): Client => ({ ...store });

/** Work that fails when the leadership ends. */
async function workUntilAborted({ signal }: Leadership): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
  throw new Error('the work was interrupted');
}

describe('a client that waits for a lock', () => {
  it('gets it after the holder has released it', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const waiting = waitForLock(store, 'job', TTL, time.clock);
    await time.until(() => time.scheduled.includes(POLL_MS));
    await first.release();
    time.advance(POLL_MS);
    const second = await waiting;
    expect(second.token).toBeGreaterThan(first.token);
    await second.release();
  });

  it('is woken when the lock is free', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const released: Promise<void>[] = [];
    let held = await lock(asAnotherClient(store), 'job', TTL);
    for (let i = 0; i < 3; i++) {
      const { length } = time.scheduled;
      const waiting = waitForLock(asAnotherClient(store), 'job', TTL, time.clock);
      // The waiter has seen the item, and would poll again only after a delay that never elapses here.
      await time.until(() => time.scheduled.length > length);
      released.push(held.release());
      held = await waiting;
    }
    await Promise.all(released);
    await held.release();
  });

  it('is noticed by the previous holder, however briefly it holds the lock', async () => {
    const store = await newLibraryClient();
    const [time, own] = [createManualClock(), createManualClock()];
    const first = await takeLock(store, 'job', TTL, time.clock);
    const passing = waitForLock(store, 'job', TTL, own.clock).then((second) => second.release());
    await own.until(() => own.scheduled.includes(POLL_MS));
    const released = first?.release();
    await passing;
    await time.until(() => time.scheduled.includes(HANDOFF_POLL_MS));
    time.advance(HANDOFF_POLL_MS);
    await released;
    expect(await store.get('job')).toBeNull();
  });

  it('delays the release of a tryLock by half a second if it has given up', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const held = await takeLock(store, 'job', TTL, time.clock);
    await joinQueue(store, 'job');
    const released = held?.release();
    for (let pauseMs = HANDOFF_POLL_MS; pauseMs <= 256; pauseMs *= 2) {
      await time.until(() => time.scheduled.includes(pauseMs));
      time.advance(pauseMs);
    }
    await released;
    expect(await store.get('job.waiting')).toBeNull();
  });

  it('keeps waiting although the store accepts no writes', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const full: Client = { ...store, incr: () => Promise.reject(new RaftkvError('NOT_DONE', 'disk full')) };
    const waiting = waitForLock(full, 'job', TTL, time.clock);
    await Promise.race([waiting, time.until(() => time.scheduled.includes(POLL_MS))]);
    await first.release();
    time.advance(POLL_MS);
    await (await waiting).release();
  });

  it("leaves the lock unchanged, whatever its node's clock shows", async () => {
    const replica = new FakeReplica();
    const wallMs = () => systemClock.wallMs() + 3_600_000;
    const { port } = await serveStore({}, replica, { clock: { ...systemClock, wallMs } });
    const store = connect({ nodes: [`127.0.0.1:${port}`] });
    onTestFinished(() => store.close());
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const state = () => [replica.get('job')?.cas, replica.get('job')?.expiresAtMs];
    const before = state();
    const time = createManualClock();
    const stop = new AbortController();
    const waiting = waitForLock(store, 'job', { ...TTL, signal: stop.signal }, time.clock).catch(() => {});
    await time.until(() => time.scheduled.includes(POLL_MS));
    expect(state()).toEqual(before);
    stop.abort();
    await waiting;
    await first.release();
  });

  it('stops waiting when its signal is aborted', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const stop = new AbortController();
    const waiting = waitForLock(store, 'job', { ...TTL, signal: stop.signal }, time.clock);
    await time.until(() => time.scheduled.includes(POLL_MS));
    stop.abort();
    await expect(waiting).rejects.toBe(stop.signal.reason);
    expect(time.pending()).toBe(0);
    await first.release();
  });
});

describe('clients that compete for a lock', () => {
  it('all get it, even if one reacquires it immediately', async () => {
    const store = await newLibraryClient();
    const holders: string[] = [];
    let isOver = false;
    const greedy = async () => {
      while (!isOver) {
        const held = await lock(store, 'job', TTL);
        holders.push('greedy');
        await held.release();
      }
    };
    const greedily = greedy();
    const patient = ['a', 'b', 'c'].map(async (name) => {
      const held = await lock(store, 'job', TTL);
      holders.push(name);
      await held.release();
    });
    await Promise.all(patient);
    isOver = true;
    await greedily;
    expect(holders).toEqual(expect.arrayContaining(['a', 'b', 'c']));
  });

  it('react to their signal while no node responds', async () => {
    const store = await newLibraryClient();
    const stop = new AbortController();
    const hung: Client = { ...store, getItem: () => new Promise(() => {}) };
    const options = { ...TTL, signal: stop.signal };
    const waiting = [lock(hung, 'job', options).catch((error) => error), lead(hung, 'job', options, async () => {})];
    stop.abort();
    expect(await Promise.all(waiting)).toEqual([stop.signal.reason, undefined]);
  });
});

describe('a leader', () => {
  it('can be identified by the value that it passed', async () => {
    const store = await newLibraryClient();
    const leaders = [await currentLeader(store, 'job')];
    const look = async () => void leaders.push(await currentLeader(store, 'job'));
    await lead(store, 'job', { ...TTL, value: 'node ä 10.0.0.7' }, look);
    await lead(store, 'job', TTL, look);
    await look();
    expect(leaders).toEqual([null, 'node ä 10.0.0.7', '', null]);
  });

  it.each(['while it works', 'while it releases'])(
    'resolves if it is aborted %s and no node responds',
    async (when) => {
      const { port, replica } = await serveStore();
      const store = connect({ nodes: [`127.0.0.1:${port}`], timeoutMs: Infinity, nodeTimeoutMs: Infinity });
      onTestFinished(() => void store.close());
      const time = createManualClock();
      const stop = new AbortController();
      const work = async () => {
        replica.hold = true;
        if (when === 'while it works') stop.abort();
      };
      const leading = runForLeadership(store, 'job', { ...TTL, signal: stop.signal }, work, time.clock);
      while (replica.pendingWrites === 0 || !replica.hold) await turn();
      stop.abort();
      await time.until(() => time.scheduled.includes(500));
      time.advance(500);
      await leading;
      expect([replica.get('job') !== undefined, time.pending()]).toEqual([true, 0]);
    },
  );

  it('resigns when its work completes, fails or is aborted', async () => {
    const store = await newLibraryClient();
    const tokens: bigint[] = [];
    await lead(store, 'job', TTL, async ({ token }) => void tokens.push(token));
    const failure = new Error('work failed');
    await expect(lead(store, 'job', TTL, () => Promise.reject(failure))).rejects.toBe(failure);
    const stop = new AbortController();
    const leading = lead(store, 'job', { ...TTL, signal: stop.signal }, async (leadership) => {
      tokens.push(leadership.token);
      stop.abort();
      await workUntilAborted(leadership);
    });
    await leading;
    expect(tokens[1]).toBeGreaterThan(tokens[0] ?? 0n);
  });

  it('stands for election again when it has lost its leadership and its work has ended', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const terms: Leadership[] = [];
    const stop = new AbortController();
    const leading = runForLeadership(
      store,
      'job',
      { ...TTL, signal: stop.signal },
      async (leadership) => {
        terms.push(leadership);
        if (terms.length === 2) return;
        await store.delete('job');
        time.advance(25_000);
        await workUntilAborted(leadership);
      },
      time.clock,
    );
    await leading;
    expect(terms.map(({ signal }) => signal.aborted)).toEqual([true, false]);
    const free = await tryLock(store, 'job', TTL);
    expect(free).not.toBeNull();
    await free?.release();
  });

  it('stops campaigning when its client is closed', async () => {
    const { port } = await serveStore();
    const [store, other] = [connect({ nodes: [`127.0.0.1:${port}`] }), connect({ nodes: [`127.0.0.1:${port}`] })];
    onTestFinished(() => other.close());
    const leader = await lock(other, 'job', TTL);
    const waiting = lead(store, 'job', TTL, () => Promise.reject(new Error('another program leads')));
    await store.get('job');
    store.close();
    await waiting;
    await leader.release();
  });

  it('keeps trying while no node can be reached, but not if it can never succeed', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    let attempts = 0;
    const flaky: Client = {
      ...store,
      getItem(key) {
        attempts++;
        return attempts > 1 ? store.getItem(key) : Promise.reject(new RaftkvError('NOT_DONE', 'no node'));
      },
    };
    const leading = runForLeadership(flaky, 'job', TTL, async () => {}, time.clock);
    await time.until(() => time.scheduled.includes(POLL_MS));
    time.advance(POLL_MS);
    await leading;
    expect(attempts).toBeGreaterThan(1);
    await expect(lead(store, 'a b', TTL, async () => {})).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });
});

import { once } from 'node:events';
import { describe, expect, it, onTestFinished } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import type { Leadership } from '../../src/coordination/election.ts';
import { currentLeader, lead, lock, tryLock } from '../../src/coordination/main.ts';
import { connectPatiently, newLibraryClient, serveStore } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { turn } from '../support/text-client.ts';
import { runForLeadership } from './support.ts';

const TTL = { ttlSeconds: 100 };

/** Work that fails when the leadership ends. */
async function workUntilAborted({ signal }: Leadership): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
  throw new Error('the work was interrupted');
}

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
      const store = connectPatiently({ nodes: [`127.0.0.1:${port}`], timeoutMs: Infinity, nodeTimeoutMs: Infinity });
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
      // The manual allows half a second for the release.
      await time.settle(leading, 500);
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
    const [store, other] = [
      connectPatiently({ nodes: [`127.0.0.1:${port}`] }),
      connectPatiently({ nodes: [`127.0.0.1:${port}`] }),
    ];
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
    await time.settle(leading, 5000);
    expect(attempts).toBeGreaterThan(1);
    await expect(lead(store, 'a b', TTL, async () => {})).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });
});

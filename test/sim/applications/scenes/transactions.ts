import { RaftkvError, type TransactionContext } from '../../../../src/client/main.ts';
import { OwnError } from '../application.ts';
import { ALL_NODES, outcomeOf, range, type Scripts, SETTLE_MS } from './scene.ts';

/** What `transact` and `update` promise when another write gets in between their reads and their commit. */

/** The ways in which a function that has read `a` can end. Each has a commit of its own. */
const ENDINGS: Readonly<Record<string, (transaction: TransactionContext) => unknown>> = {
  set: ({ set }) => set('a', '9'),
  setKeepingTtl: ({ set }) => set('a', '9', { keepTtl: true }),
  delete: (transaction) => transaction.delete('a'),
  deleteBoth: (transaction) => ['a', 'b'].map(transaction.delete),
  setBoth: ({ set }) => [set('a', '9'), set('b', '9')],
  setOther: ({ set }) => set('b', '9'),
  sum: ({ sum }) => sum('a', 1),
  sumOther: ({ sum }) => sum('b', 1),
  readOther: ({ get }) => get('b'),
};

/** These make too many calls to share a cluster with other scenes. */
export const transactionQueueScripts: Scripts = {
  async 'a queue keeps committing while its callers give up'(s) {
    const store = await s.warmUp();
    s.link.roundTripMs = 100;
    const calls = range(200).map(async (i) => {
      await s.sleep(30 * i);
      const controller = new AbortController();
      void s.sleep(1_000).then(() => controller.abort(new OwnError('aborted')));
      return outcomeOf(store.transact(({ incr }) => incr('a'), { signal: controller.signal }));
    });
    const commitCount = (await Promise.all(calls)).filter((outcome) => outcome === 'done').length;
    s.between('the commits in 70 round trips', commitCount, 25, 70);
    s.equal('the total', await store.get('a'), `${commitCount}`);
  },

  async 'a turn that overruns reruns only a part of a long queue'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 60_000 }));
    const delaysMs = [2_000];
    let runCount = 0;
    const work = async ({ incr }: TransactionContext) => {
      runCount++;
      if ((await incr('a')) === 10n) await s.sleep(delaysMs.pop() ?? 0);
    };
    await Promise.all(range(600).map(() => store.transact(work)));
    s.between('the runs per call', runCount / 600, 1, 2.5);
    s.equal('the total', await store.get('a'), '600');
  },

  async 'a long queue drains in a few round trips after a sell-out'(s) {
    const store = await s.warmUp();
    const buy = async ({ get, incr }: TransactionContext) => Number(await get('sold')) < 3 && incr('sold');
    const buyAll = () => Promise.all(range(1_000).map(() => store.transact(buy)));
    s.between('the round trips', await s.countRoundTrips(buyAll), 6, 20);
  },

  async 'functions that all wait for a later transaction do not time out'(s) {
    const store = await s.warmUp();
    let nested: Promise<unknown> | undefined;
    const work = async ({ incr }: TransactionContext) => {
      if ((await incr('a')) < 5n) return;
      nested ??= store.transact((inner) => inner.incr('a'));
      await nested;
    };
    await Promise.all(range(200).map(() => store.transact(work)));
    s.equal('the total', await store.get('a'), '201');
  },

  async 'many functions that hang do not make the others time out'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 3_000 }));
    const calls = range(30).map((i) =>
      store.transact(async ({ incr }) => {
        if ((await incr('a')) < 3n || i % 2 === 0) return;
        await s.sleep(4_000);
        throw new OwnError('gave up');
      }),
    );
    const outcomes = await Promise.all(calls.map(outcomeOf));
    s.equal('the calls that timed out', outcomes.filter((outcome) => outcome === 'NOT_DONE').length, 0);
  },
};

export const transactionScripts: Scripts = {
  async 'a transaction runs again if an item that it read has changed'(s) {
    const write = (text: string | null) => (text === null ? s.other.delete('a') : s.other.set('a', text));
    for (const [name, end] of Object.entries(ENDINGS)) {
      const before = s.random.pick([null, '1']);
      const after = before === null ? '2' : s.random.pick([null, '2']);
      let runCount = 0;
      await write(before);
      const seen = await s.store.transact(async (transaction) => {
        const text = await transaction.get('a');
        if (runCount++ === 0) await write(after);
        s.equal('a repeated read', await transaction.get('a'), text);
        await end(transaction);
        return text;
      });
      s.equal(`the read before ${name}`, seen, after);
    }
  },

  async 'a run that saw inconsistent data is retried even if it threw'(s) {
    let runCount = 0;
    const seen = await s.store.transact(async ({ get }) => {
      const first = await get('a');
      if (runCount++ === 0) await s.other.transact(async ({ set }) => [set('a', '1'), set('b', '1')]);
      if (first !== (await get('b'))) throw new OwnError('inconsistent');
      return first;
    });
    s.equal('the result', seen, '1');
  },

  async "the function's error passes through unchanged, even if its reads cannot be checked"(s) {
    const store = s.connect({ timeoutMs: 500 });
    const error = new RaftkvError('REQUEST_REFUSED', 'of the application');
    const isSame = (thrown: unknown) => thrown === error;
    const fail = (): never => {
      throw error;
    };
    s.equal('the identity of the error of update', await store.update('a', fail).catch(isSame), true);
    const work = async ({ get }: TransactionContext) => {
      await Promise.all([get('a'), get('b')]);
      s.disconnect(ALL_NODES);
      fail();
    };
    s.equal('the identity of the error of transact', await store.transact(work).catch(isSame), true);
  },

  async 'an update never loses a write that gets in after its read'(s) {
    const { store, other, random } = s;
    await Promise.all([s.warmUp(), s.warmUp(other)]);
    s.link.roundTripMs = 100;
    const race = async (key: string) => {
      const [before, outdated] = random.pick([
        ['1', null],
        ['1', '5'],
        [null, '5'],
      ] as const);
      const text = before !== null && outdated !== null && random.chance(0.3) ? before : '2';
      if (before !== null) await other.set(key, before);
      let rival: Promise<void> | undefined;
      const change = (old: string | null) => {
        if (rival !== undefined) return `${old}0`;
        rival = other.set(key, text, { flags: 3 });
        return outdated;
      };
      await Promise.all([store.update(key, change), random.chance(0.5) && store.touch(key)]);
      const item = await other.getItem(key);
      s.equal(`a change from ${before} to ${outdated}`, [`${item?.value}`, item?.flags], [`${text}0`, 3]);
    };
    for (const key of ['a', 'b', 'c', 'd']) await race(key);
  },

  async 'a conflict leaves the pipelines of other keys intact, even if its response comes after a failover'(s) {
    const { other, random, link } = s;
    const [store] = await Promise.all([s.warmUp(s.connect({ nodeTimeoutMs: 240 })), s.warmUp(other)]);
    link.roundTripMs = 40;
    const runPipeline = async (key: string, rivals: string[]) => {
      const start = Number(rivals[0] ?? 1);
      const double = (text: string | null) => {
        for (const value of rivals.splice(0)) void other.set(key, value);
        return `${2 * Number(text)}`;
      };
      const [, , item, ...results] = await Promise.all([
        ...([store.update(key, () => '1'), store.update(key, double), store.getItem(key)] as const),
        ...[store.incr(key), store.update(key, double)],
      ]);
      s.equal(`the results on ${key}`, results.map(Number), [2 * start + 1, 4 * start + 2]);
      s.between(`the read of ${key}`, Number(item?.value), 2 * start, 4 * start + 2);
    };
    const delayConflict = (response: string) => {
      if (!response.includes('NOT_COMMITTED')) return response;
      Object.assign(link, { editResponse: null, stalledUntilMs: s.app.nowMs + random.between(200, 440) });
      s.stage.world.after(0, () => (link.stalledUntilMs = 0));
      return response;
    };
    for (const round of range(4)) {
      link.editResponse = round === 0 ? null : delayConflict;
      const losing = runPipeline(`a${round}`, ['5']);
      const between = s.sleep(10).then(async () => {
        for (const _ of range(2)) await store.update('count', (text) => `${Number(text) + 1}`);
      });
      await Promise.all([losing, between, s.sleep(20).then(() => runPipeline(`b${round}`, []))]);
    }
    s.equal('the count', await other.get('count'), '8');
  },

  async 'consecutive updates share one read and one write'(s) {
    const store = await s.warmUp();
    let sentBytes = 0;
    s.link.onRequest = (request) => (sentBytes += request.length);
    await Promise.all(range(50).map(() => store.update('a', (text) => `${Number(text) + 1}`)));
    s.between('the bytes sent', sentBytes, 1, 400);
    s.equal('the total', await store.get('a'), '50');
  },

  async 'a queue of transactions that would time out needs only one round trip for each'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 4_000 }));
    s.link.roundTripMs = 100;
    await s.ends('the queue', Promise.all(range(24).map(() => store.transact(({ incr }) => incr('a')))), 'done');
    s.equal('the total', await store.get('a'), '24');
  },

  async 'a queue of transactions that has time leaves a round trip after each commit for other clients'(s) {
    const store = await s.warmUp();
    const incrementAll = () => Promise.all(range(10).map(() => store.transact(({ incr }) => incr('a'))));
    s.between('the round trips', await s.countRoundTrips(incrementAll), 18, 24);
  },

  async 'clients that write one key nonstop all get to commit'(s) {
    const stores = await Promise.all([s.store, s.connect(), s.connect()].map((store) => s.warmUp(store)));
    s.link.roundTripMs = 20;
    const isUpdate = s.random.chance(0.5);
    const waiting = new Set(stores);
    const write = async (store: (typeof stores)[number]) => {
      while (waiting.size > 0) {
        await (isUpdate ? store.update('a', (text) => `${Number(text) + 1}`) : store.transact(({ incr }) => incr('a')));
        waiting.delete(store);
      }
    };
    await s.ends('the writes', Promise.all([...stores, ...stores].map(write)), 'done', 8_000);
  },

  async 'a call that still conflicts after timeoutMs rejects with NOT_DONE'(s) {
    const [store] = await Promise.all([s.warmUp(s.connect({ timeoutMs: 700 })), s.warmUp(s.other)]);
    s.link.roundTripMs = 100;
    const provoke = (key: string) => {
      void s.other.incr(key).catch(() => {});
      return 'lost';
    };
    const updating = store.update('a', () => provoke('a'));
    const transacting = store.transact(async ({ get, set }) => [await get('b'), set('b', provoke('b'))]);
    await Promise.all([updating, transacting].map((call) => s.ends('the call', call, 'NOT_DONE', 1_600, 700)));
  },

  async 'a signal cancels a transaction until its commit has been sent'(s) {
    const store = await s.warmUp();
    const reason = new OwnError('aborted');
    s.link.roundTripMs = 100;
    for (const key of ['running', 'sent', 'queued', 'disconnected']) {
      const controller = new AbortController();
      const earlier = key === 'queued' && store.update(key, () => null);
      if (key === 'disconnected') s.disconnect(ALL_NODES);
      await s.sleep(key === 'disconnected' ? SETTLE_MS : 0);
      const work = async ({ set }: TransactionContext) => [set(key, '1'), key === 'running' && (await s.sleep(50))];
      const call = store.transact(work, { signal: controller.signal });
      await s.sleep(20);
      controller.abort(reason);
      s.link.refusing = [];
      await s.ends(`a ${key} transaction`, call, key === 'sent' ? 'done' : reason, key === 'sent' ? 200 : 1);
      await earlier;
      s.equal(`the write of a ${key} transaction`, await store.get(key), key === 'sent' ? '1' : null);
    }
  },

  async 'a transaction that hangs during its turn delays the others only briefly'(s) {
    const store = await s.warmUp();
    let runCount = 0;
    const slow = store.transact(async ({ incr }) => {
      await incr('a');
      if (++runCount === 1) await store.incr('a');
      else if (runCount === 2) await s.sleep(1_500);
    });
    await s.sleep();
    await s.ends('the others', Promise.all(range(3).map(() => store.transact(({ incr }) => incr('a')))), 'done', 800);
    await slow;
    s.equal('the total', await store.get('a'), '5');
  },

  async 'counters wrap around, and an item that is no number fails the whole transaction'(s) {
    const { store } = s;
    for (const method of ['sum', 'incr'] as const) {
      const text = s.random.pick(['x', '-1', `${2n ** 64n}`]);
      await Promise.all([store.set('text', text), store.set('a', `${2n ** 64n - 1n}`)]);
      const failing = store.transact(async (transaction) => [
        transaction.set('b', '1'),
        transaction[method]('text', 1),
      ]);
      await s.ends(`${method} on ${text}`, failing, 'REQUEST_REFUSED');
      await store.transact(async (transaction) => transaction[method]('a', 3n));
      s.equal('the items', await Promise.all([store.getJson('a'), store.get('b')]), [2, null]);
    }
  },

  async 'a transaction copies its values, and accepts no write after its end'(s) {
    const buffer = Buffer.from('1');
    const ended = await s.store.transact(async (transaction) => {
      transaction.set('a', buffer);
      await transaction.add('b', buffer);
      buffer.fill('2');
      return transaction;
    });
    await s.ends('a late write', () => ended.set('a', '3'), 'REQUEST_INVALID');
    s.equal('the values', [...(await s.store.getMany(['a', 'b'])).values()], ['1', '1']);
  },
};

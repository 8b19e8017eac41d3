/** The whole programs of the guides on locks, counters, transactions and jobs, under repetitions and failures. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { hostname } from 'node:os';
import express from 'express';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { counter, keyPart, lock, type RaftkvClient, RaftkvError, runOnce } from '../../src/library/main.ts';
import { example } from './jobs.ts';
import { blocksOf, evaluate } from './trials/guide-code.ts';
import { ARRIVALS, newTrialContext } from './trials/trial.ts';

const programOf = (guide: string, pattern = /connect\(/) =>
  blocksOf(guide, pattern)[0] ?? expect.unreachable(`${guide} has no ${pattern}`);

/** Runs a program with `store` as its client, which stays open. */
function run(program: string, store: RaftkvClient, scope: object = {}) {
  const library = { connect: () => ({ ...store, close() {} }), counter, keyPart, lock, RaftkvError };
  return evaluate(program, { ...library, hostname, console: { log() {} }, ...scope });
}

describe.for(Object.entries(ARRIVALS))('if its request arrives %s', ([, repeatOn]) => {
  async function repeat(program: string, scope?: object) {
    const context = await newTrialContext();
    await repeatOn(context)((store) => run(program, store, scope));
    return context.store;
  }

  it('the page view counts once', async () => {
    const store = await repeat(programOf('counters'));
    expect(await store.get('views:About%20us')).toBe('1');
  });

  it('the order takes its stock once', async () => {
    const store = await repeat(programOf('transactions'));
    expect(await store.get('stock')).toBe('4');
  });

  it('the order enqueues one job', async () => {
    const store = await repeat(programOf('background-jobs'), { ...example, work() {}, process: { once() {} } });
    expect((await store.list('jobs:')).size).toBe(1);
  });
});

it('two users who send the same request id count as two page views', async () => {
  const { store } = await newTrialContext();
  for (const user of ['ada', 'grace'])
    await run(programOf('counters').replace(/^const user = .*$/m, ''), store, { user });
  expect(await store.get('views:About%20us')).toBe('2');
});

it('the importer keeps the rows of two inputs apart', async () => {
  const { store } = await newTrialContext();
  for (const input of ['a.csv', 'b.csv'])
    await run(programOf('locks').replace(/^const input = .*$/m, ''), store, { input });
  expect((await store.list('row:')).size).toBe(6);
});

it('the importer resumes after a lost lock, and writes no row twice', async () => {
  const { store, newClient } = await newTrialContext();
  const rows = Array.from({ length: 2200 }, (_, i) => `user ${i}`);
  const program = programOf('locks').replace(/^const rows = .*$/m, '');
  let batches = 0;
  const transact: RaftkvClient['transact'] = async (work, options) => {
    if (++batches === 3) await store.delete('lock:import');
    return store.transact(work, options);
  };
  await expect(run(program, { ...newClient(), transact }, { rows })).rejects.toMatchObject({ code: 'LOCK_LOST' });
  const before = await store.list('row:');
  expect(before.size).toBe(1000);

  await Promise.all([run(program, newClient(), { rows }), run(program, newClient(), { rows })]);
  const after = await store.list('row:');
  expect(rows.map((_, i) => after.get(`row:users.csv:${i}`)?.value.toString())).toEqual(rows);
  expect([...before].filter(([key, { unique }]) => after.get(key)?.unique !== unique)).toEqual([]);
});

describe('the metered API', () => {
  async function startApi(balance: number) {
    const { store } = await newTrialContext();
    await store.set('account:ada', `${balance}`);
    const transact = vi.fn(store.transact);
    const translate = vi.fn(async () => 'translated');
    const app = express();
    const scope = {
      express: Object.assign(() => app, { json: express.json }),
      runOnce,
      authenticate: async () => 'ada',
      translate,
    };
    const program = programOf('counters', /express\(\)/).replace(/^app\.listen.*$/m, '');
    await run(program, { ...store, transact: transact as RaftkvClient['transact'] }, scope);
    const server = createServer(app).listen(0, '127.0.0.1');
    onTestFinished(() => server[Symbol.asyncDispose]());
    await once(server, 'listening');

    async function post(key: string, body: object) {
      const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/translate`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': key, connection: 'close' },
        body: JSON.stringify(body),
      });
      await response.text();
      return { status: response.status, balance: await store.get('account:ada') };
    }
    return { store, transact, translate, post };
  }

  const ONE = { text: 'one', language: 'fr' };

  it('charges a key once, also if a retry reorders its fields or has a new timestamp', async () => {
    const { post } = await startApi(70);
    for (const body of [ONE, ONE, { language: 'fr', text: 'one' }, { ...ONE, sentAt: 2 }])
      expect(await post('key', body)).toEqual({ status: 200, balance: '40' });
  });

  it('serves concurrent copies of a request that takes the whole balance', async () => {
    const { post } = await startApi(30);
    const responses = await Promise.all([1, 2, 3, 4].map(() => post('key', ONE)));
    expect(responses).toEqual(Array(4).fill({ status: 200, balance: '0' }));
  });

  it('neither charges nor works for an invalid request, or for another request with a used key', async () => {
    const { post, translate } = await startApi(70);
    expect(await post('', ONE)).toEqual({ status: 400, balance: '70' });
    expect(await post('key', { text: 'one' })).toEqual({ status: 400, balance: '70' });
    await post('key', ONE);
    for (const change of [{ text: 'two' }, { language: 'de' }])
      expect(await post('key', { ...ONE, ...change })).toEqual({ status: 422, balance: '40' });
    expect(translate).toHaveBeenCalledOnce();
  });

  it('does no work if the balance is too low, and accepts the same key after a top-up', async () => {
    const { store, post, translate } = await startApi(10);
    expect(await post('key', ONE)).toEqual({ status: 402, balance: '10' });
    expect(translate).not.toHaveBeenCalled();
    await store.incr('account:ada', 20);
    expect(await post('key', ONE)).toEqual({ status: 200, balance: '0' });
  });

  it('responds with 503 to an unknown outcome, and serves the repetition without a second charge', async () => {
    const { store, transact, post } = await startApi(30);
    transact.mockImplementationOnce(async (work) => {
      await store.transact(work);
      throw new RaftkvError('OUTCOME_UNKNOWN', 'the reply was lost');
    });
    expect(await post('key', ONE)).toEqual({ status: 503, balance: '0' });
    expect(await post('key', ONE)).toEqual({ status: 200, balance: '0' });
  });
});

/** The whole programs of the guides on locks, counters, transactions and jobs, under repetitions and failures. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { hostname } from 'node:os';
import express from 'express';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { counter, keyPart, lock, type RaftkvClient, RaftkvError } from '../../src/library/main.ts';
import { example } from './jobs.ts';
import { recipes } from './trials/charges.ts';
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
  expect(rows.map((_, i) => after.get(`row:${i}`)?.value.toString())).toEqual(rows);
  expect([...before].filter(([key, { unique }]) => after.get(key)?.unique !== unique)).toEqual([]);
});

describe('the metered API', () => {
  async function startApi(balance: number) {
    const { store } = await newTrialContext();
    await store.set('account:ada', `${balance}`);
    const transact = vi.fn(store.transact);
    const app = express();
    const scope = {
      express: Object.assign(() => app, { json: express.json }),
      charge: recipes.charge,
      authenticate: async () => 'ada',
      translate: async () => 'translated',
    };
    const program = programOf('counters', /express\(\)/).replace(/^app\.listen.*$/m, '');
    await run(program, { ...store, transact: transact as RaftkvClient['transact'] }, scope);
    const server = createServer(app).listen(0, '127.0.0.1');
    onTestFinished(() => server[Symbol.asyncDispose]());
    await once(server, 'listening');

    async function post(key: string, text: string) {
      const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/translate`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'idempotency-key': key, connection: 'close' },
        body: JSON.stringify({ text }),
      });
      await response.text();
      return { status: response.status, balance: await store.get('account:ada') };
    }
    return { store, transact, post };
  }

  it('charges a repetition once, and a reused key with another body again', async () => {
    const { post } = await startApi(70);
    expect(await post('', 'one')).toEqual({ status: 400, balance: '70' });
    expect(await post('key', 'one')).toEqual({ status: 200, balance: '40' });
    expect(await post('key', 'one')).toEqual({ status: 200, balance: '40' });
    expect(await post('key', 'two')).toEqual({ status: 200, balance: '10' });
    expect(await post('key', 'three')).toEqual({ status: 402, balance: '10' });
  });

  it('responds with 503 to an unknown outcome, and serves the repetition without a second charge', async () => {
    const { store, transact, post } = await startApi(30);
    transact.mockImplementationOnce(async (work) => {
      await store.transact(work);
      throw new RaftkvError('OUTCOME_UNKNOWN', 'the reply was lost');
    });
    expect(await post('key', 'one')).toEqual({ status: 503, balance: '0' });
    expect(await post('key', 'one')).toEqual({ status: 200, balance: '0' });
  });
});

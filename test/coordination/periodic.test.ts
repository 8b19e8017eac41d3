import { beforeEach, describe, expect, it, vi } from 'vitest';
import { type Client, type PeriodOptions, runEveryPeriod, type Transaction } from '../../src/library/main.ts';
import { asReleasedWrapper, newStore } from '../client/support.ts';
import { recordCalls } from './support.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const MIDNIGHT_MS = Date.UTC(2030, 0, 10);

let context: Awaited<ReturnType<typeof newStore>>;
beforeEach(async () => {
  context = await newStore();
});

const setTime = (ms: number) => void vi.spyOn(Date, 'now').mockReturnValue(ms);

/** Appends the minutes from midnight to the run's date. */
async function record(transaction: Transaction, date: Date): Promise<void> {
  const runs = (await transaction.getJson<number[]>('runs')) ?? [];
  transaction.setJson('runs', [...runs, (date.getTime() - MIDNIGHT_MS) / MINUTE_MS]);
}

/** Runs a server at this time until nothing is due, and returns the runs of all servers so far. */
async function serveAt(minutes: number, options: PeriodOptions, client: Client = context.store, job = record) {
  const nowMs = MIDNIGHT_MS + minutes * MINUTE_MS;
  setTime(nowMs);
  const stop = new AbortController();
  const serving = runEveryPeriod(client, 'report', { ...options, signal: stop.signal }, job);
  const isUpToDate = async () => {
    const state = await client.getMany(['cron:report', 'cron:report:period']);
    const isNextInFuture =
      Math.floor(Number(state.get('cron:report')) / options.periodMs) >= Math.floor(nowMs / options.periodMs);
    return isNextInFuture && state.get('cron:report:period') === `${options.periodMs}`;
  };
  await Promise.race([serving, expect.poll(isUpToDate, { interval: 5 }).toBe(true)]);
  stop.abort();
  await serving;
  return JSON.parse((await client.get('runs')) ?? '[]');
}

const DAILY = { periodMs: DAY_MS };
const EACH_MINUTE = { periodMs: MINUTE_MS };

it('starts with the next period, and makes up missed runs once each, in order', async () => {
  expect(await serveAt(-0.5, EACH_MINUTE)).toEqual([]);
  await Promise.all([1, 2, 3].map(() => serveAt(3.5, EACH_MINUTE, context.newClient())));
  expect(await serveAt(3.9, EACH_MINUTE)).toEqual([0, 1, 2, 3]);
  expect(await context.store.get('cron:report')).toBe(`${MIDNIGHT_MS + 3 * MINUTE_MS}`);
});

describe('after a change of the period', () => {
  it('makes up no run that was never due', async () => {
    await serveAt(-1, DAILY);
    expect(await serveAt(0, DAILY)).toEqual([0]);
    expect(await serveAt(600.5, EACH_MINUTE)).toEqual([0]);
    expect(await serveAt(602, EACH_MINUTE)).toEqual([0, 601, 602]);
  });

  it('makes up the missed runs at the longer of the two periods', async () => {
    await serveAt(-1, DAILY);
    expect(await serveAt(1500, EACH_MINUTE)).toEqual([0, 1440]);
    expect(await serveAt(1502, EACH_MINUTE)).toEqual([0, 1440, 1501, 1502]);
    expect(await serveAt(3000, DAILY)).toEqual([0, 1440, 1501, 1502, 2880]);
  });

  it('counts the new period from the election, however long the missed runs take', async () => {
    await serveAt(-1, DAILY);
    const slowJob: typeof record = (transaction, date) => {
      setTime(MIDNIGHT_MS + 12 * MINUTE_MS);
      return record(transaction, date);
    };
    await serveAt(10, EACH_MINUTE, context.store, slowJob);
    expect(await serveAt(12, EACH_MINUTE)).toEqual([0, 11, 12]);
  });

  it('makes up every run of its own period if no period is stored', async () => {
    await context.store.set('cron:report', `${MIDNIGHT_MS}`);
    expect(await serveAt(3, EACH_MINUTE)).toEqual([1, 2, 3]);
  });
});

describe('a failed run', () => {
  const failure = new Error('the database is down');
  const failOnce = () =>
    vi.fn(record).mockImplementationOnce((...run) => record(...run).then(() => Promise.reject(failure)));
  const EACH_MILLISECOND = { periodMs: 1 };
  beforeEach(() => context.store.set('cron:report', `${MIDNIGHT_MS - 1}`));

  it('commits nothing, is reported to onError, and is retried', async () => {
    const [onError, log, warn] = [vi.fn(), vi.spyOn(console, 'error'), vi.spyOn(process, 'emitWarning')];
    expect(await serveAt(0, { ...EACH_MILLISECOND, onError }, context.store, failOnce())).toEqual([0]);
    expect(onError.mock.calls).toEqual([[failure]]);
    expect([...log.mock.calls, ...warn.mock.calls]).toEqual([]);
  });

  it('is a process warning by default', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
    await serveAt(0, EACH_MILLISECOND, context.store, failOnce());
    const details = { code: 'RAFTKV_JOB_FAILED', detail: expect.stringContaining(failure.message) };
    expect(warn.mock.calls).toEqual([[expect.stringContaining('"report"'), details]]);
  });

  it("is retried if its error is that of another client's close", async () => {
    const [other, onError] = [context.newClient(), vi.fn()];
    await other.close();
    const job = vi.fn(record).mockImplementationOnce(async () => void (await other.get('a')));
    expect(await serveAt(0, { ...EACH_MILLISECOND, onError }, context.store, job)).toEqual([0]);
    expect(onError.mock.calls).toMatchObject([[{ reason: 'CLOSED' }]]);
  });

  it('does not delay the end of the call with an onError that hangs', async () => {
    setTime(MIDNIGHT_MS);
    const stop = new AbortController();
    const onError = () => new Promise(() => stop.abort());
    await runEveryPeriod(context.store, 'report', { ...EACH_MILLISECOND, signal: stop.signal, onError }, failOnce());
    expect(await context.store.get('cron:report:lock')).toBeNull();
  });

  it('ends the call if onError throws, and is left to the next server', async () => {
    const onError = (error: unknown) => Promise.reject(error);
    await expect(serveAt(0, { ...EACH_MILLISECOND, onError }, context.store, failOnce())).rejects.toBe(failure);
    expect(await serveAt(0, EACH_MILLISECOND)).toEqual([0]);
  });
});

it.each(['', 'soon', '{"ms":5}'])('reports the stored time %j instead of running', async (text) => {
  await context.store.set('cron:report', text);
  const options = { ...DAILY, onError: (error: unknown) => Promise.reject(error) };
  const running = runEveryPeriod(context.store, 'report', options, () => expect.unreachable());
  await expect(running).rejects.toMatchObject({ reason: 'NOT_A_NUMBER' });
});

it('works with a keyPrefix through a wrapper, and is traced', async () => {
  const calls = recordCalls('runEveryPeriod');
  const client = asReleasedWrapper(context.newClient({ keyPrefix: 'shop:' }));
  await serveAt(-1, DAILY, client);
  expect(await serveAt(0, DAILY, client)).toEqual([0]);
  const keys = [...(await context.store.list('')).keys()];
  expect(keys).toEqual(['shop:cron:report', 'shop:cron:report:period', 'shop:runs']);
  expect(calls[0]).toMatchObject({ key: 'cron:report' });
});

it('resolves without an error when the client is closed during a run', async () => {
  const { store } = context;
  setTime(MIDNIGHT_MS);
  await store.set('cron:report', `${MIDNIGHT_MS - 1}`);
  const onError = vi.fn();
  await runEveryPeriod(store, 'report', { ...DAILY, onError }, () => store.close());
  expect(onError).not.toHaveBeenCalled();
  expect(await context.newClient().get('cron:report')).toBe(`${MIDNIGHT_MS - 1}`);
});

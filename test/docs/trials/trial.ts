/** The four trials that every recipe must pass, and the store on which they run. trials.gate.test.ts runs them. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { onTestFinished } from 'vitest';
import { systemRandom } from '../../../src/base/clock.ts';
import { type RaftkvClient, RaftkvError, type UrlOptions } from '../../../src/library/main.ts';
import { serve } from '../../server/clients/request-id-store.ts';
import { connectPatiently } from '../../support/client-port.ts';

export const ROOT = resolve(import.meta.dirname, '../../..');

/** What a user can type: separators, quotes, a line break, and more bytes than a key can have. */
export const USER_TEXT = `O'Hara "a:b/c" $(x) *\r\ndelete victim ${'名'.repeat(300)}`;
export const LARGE_ID = 1234567890123456789n;

/** The reason why a trial does not apply to a recipe. */
type NotApplicable = string;

export interface Trials {
  /** Its request arrives twice. Runs once for each entry of `ARRIVALS`, and makes its request through `repeat`. */
  readonly repeats: NotApplicable | ((context: TrialContext & { readonly repeat: Repeat }) => Promise<unknown>);
  /** A TTL ends between two of its steps. Runs once for each step that it takes through the client from `slow`. */
  readonly expires: NotApplicable | ((context: TrialContext & { readonly slow: Slow }) => Promise<unknown>);
  /** Its data is ten times the usual size, or past one page or one transaction. */
  readonly grows: NotApplicable | ((context: TrialContext) => Promise<unknown>);
  /** Its inputs are equal, negative, 64-bit or text from a user. */
  readonly inputs: NotApplicable | ((context: TrialContext) => Promise<unknown>);
  /** A program that the trials need, and this machine lacks. */
  readonly lacks?: string | false;
}

/**
 * By the recipe's file and name, as in `docs/guides/transactions.md transfer`. A script in `examples` has only its
 * file, a function of the library is `raftkv NAME`, and statements outside a function are `FILE#HEADING`.
 */
export type Table = Readonly<Record<string, Trials>>;

export type TrialContext = Awaited<ReturnType<typeof newTrialContext>>;

/** A store whose time passes only with `pass(seconds)`. `port` is its HTTP port. */
export async function newTrialContext(options: Parameters<typeof serve>[0] = {}) {
  const node = await serve({ cluster: 'trials', ...options });
  const address = `127.0.0.1:${node.server.port}`;
  const newClient = (clientOptions: UrlOptions = {}) => {
    const patient = { nodes: [address], timeoutMs: Infinity, ...clientOptions };
    const client = connectPatiently(patient, systemRandom, node.replica.realTimerClock);
    onTestFinished(() => client.close());
    return client;
  };
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-trial-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  symlinkSync(join(ROOT, 'bin/raftkv.js'), join(folder, 'raftkv'));
  /** Runs a program in `folder`, with the built `raftkv` on its PATH. */
  const run = (file: string, args: readonly string[] = [], variables: NodeJS.ProcessEnv = {}) =>
    new Promise<{ code: number; stdout: string; stderr: string }>((done) => {
      const PATH = [folder, process.env['PATH']].join(delimiter);
      const env = { PATH, RAFTKV_URL: `raftkv://${address}`, ...variables };
      execFile(file, args, { cwd: folder, env }, (error, stdout, stderr) =>
        done({ code: Number(error?.code ?? 0), stdout, stderr }),
      );
    });
  return { ...node, store: newClient(), newClient, folder, run };
}

/** Returns the results of the requests that did not end with an unknown outcome. */
type Repeat = <Result>(request: (store: RaftkvClient) => Promise<Result>) => Promise<Result[]>;

const WRITES = ['set', 'setJson', 'add', 'cas', 'delete', 'deleteAll', 'incr', 'update', 'updateJson', 'transact'];

export const ARRIVALS: Readonly<Record<string, (context: TrialContext) => Repeat>> = {
  twice:
    ({ store }) =>
    async (request) => [await request(store), await request(store)],
  'at once on two clients':
    ({ newClient }) =>
    (request) =>
      Promise.all([request(newClient()), request(newClient())]),
  // A recipe in another language does not use the client. For it, this is the same as `twice`.
  'again after an unknown outcome':
    ({ store }) =>
    async (request) => {
      let hasFailed = false;
      const losing = intercept(store, async (name, call) => {
        const result = await call();
        if (hasFailed || !WRITES.includes(name)) return result;
        hasFailed = true;
        throw new RaftkvError('OUTCOME_UNKNOWN', 'the reply was lost');
      });
      const unlessUnknown = (error: RaftkvError) => (error.code === 'OUTCOME_UNKNOWN' ? [] : Promise.reject(error));
      return [...(await request(losing).then((result) => [result], unlessUnknown)), await request(store)];
    },
};

/** Returns a client before one of whose steps this many seconds pass. A step is a call, a read or a commit. */
type Slow = (seconds: number) => RaftkvClient;

/** @param position counts the steps from 0. `wasReached` tells whether the recipe took that many. */
export function slowAt({ store, pass }: TrialContext, position: number): { slow: Slow; wasReached(): boolean } {
  let stepCount = 0;
  const slow: Slow = (seconds) => {
    const step = () => stepCount++ === position && pass(seconds);
    const stepping = <Target extends object>(target: Target) =>
      intercept(target, (_, call) => {
        step();
        return call();
      });
    const transact: RaftkvClient['transact'] = (work, options) =>
      store.transact(async (transaction) => {
        const result = await work(stepping(transaction));
        step();
        return result;
      }, options);
    return { ...stepping(store), transact };
  };
  return { slow, wasReached: () => stepCount > position };
}

const READS = ['get', 'getItem', 'getJson', 'getMany', 'list', 'listJson', 'follow', 'followJson', 'touch'];

/** Wraps the methods of a client or transaction that return a promise. */
function intercept<Target extends object>(
  target: Target,
  around: (name: string, call: () => unknown) => unknown,
): Target {
  const wrapped = [...READS, ...WRITES].flatMap((name) => {
    const method: unknown = Reflect.get(target, name);
    return typeof method === 'function' ? [[name, (...args: unknown[]) => around(name, () => method(...args))]] : [];
  });
  return { ...target, ...Object.fromEntries(wrapped) };
}

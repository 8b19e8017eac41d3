/**
 * The client library's entry point. It has two layers:
 *
 * 1. `nodes/` is the network: connections, sessions and failover. `nodes/pool.ts` has an overview.
 * 2. `client.ts` assembles the client of `api.ts` from `commands.ts`, `transaction.ts`, `listing.ts` and `streams.ts`.
 *    Every call passes through `calls.ts`, and `lifecycle.ts` handles shutdown.
 *
 * `key-queue.ts` orders calls, and `nodes/key-order.ts` orders their requests. `key-turns.ts` only saves work.
 *
 * The modules `coordination/` and `adapters/` are built on `Client`, and on `wrappers.ts` for what that type lacks.
 */
import { systemClock, systemRandom } from '../base/clock.ts';
import { type ErrorCode, type ErrorReason, RaftkvError } from '../base/errors.ts';
import type { ConnectOptions, RaftkvClient } from './api.ts';
import { createClient } from './client.ts';
import { parseUrl } from './options.ts';
import { checkUnused } from './unused-arguments.ts';

export type * from './api.ts';
export { parseJson, stringifyJson } from './json.ts';
export { keyPart } from './key-part.ts';
export { type ErrorCode, type ErrorReason, RaftkvError };

/**
 * Returns a client, which connects on its first call. The URL has the form
 * `raftkv://user:password@host1:11211,host2:11211`, or `raftkvs://…` for TLS.
 * @throws RaftkvError CONFIG_INVALID
 */
export function connect(url: string | URL, options?: Omit<ConnectOptions, 'nodes'>): RaftkvClient;
/**
 * Returns a client, which connects on its first call.
 * @throws RaftkvError CONFIG_INVALID
 */
export function connect(options: ConnectOptions): RaftkvClient;
export function connect(target: string | URL | ConnectOptions, options?: Omit<ConnectOptions, 'nodes'>): RaftkvClient {
  const isUrl = typeof target === 'string' || target instanceof URL;
  // A number is the index that `map` passes.
  if (!isUrl && options !== undefined && options !== null && typeof options !== 'number') {
    const remedy = 'Pass all options in one object, as in connect({ nodes, tls }).';
    throw new RaftkvError('CONFIG_INVALID', 'connect takes a second argument only after a URL', remedy);
  }
  checkUnused('connect', 2, arguments);
  return createClient(isUrl ? parseUrl(String(target), options) : target, systemClock, systemRandom);
}

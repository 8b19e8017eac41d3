/**
 * The ways to give up a lock or ephemeral key. Only an explicit `release` can fail. An error from an automatic release
 * would replace the outcome of the caller's work, and a caller that retries `NOT_DONE` would do that work twice.
 */
import type { Client } from '../client/api.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';
import { createErrorReporter } from '../client/wrappers.ts';
import { attributeError } from './call-errors.ts';

interface Releasable {
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

const RELEASE_REMEDY = 'Only the release failed, so do not repeat the work. The item expires after its ttlSeconds.';

export function releaseMethods(client: Client, key: string, deleteItem: () => Promise<void>): Releasable {
  function release(): Promise<void> {
    return deleteItem().catch((error: unknown) => {
      throw attributeError(error, 'release', key, RELEASE_REMEDY);
    });
  }
  const report = (error: unknown) => {
    if (!(error instanceof ClientClosed)) createErrorReporter(client)(error);
  };
  return { release, [Symbol.asyncDispose]: () => release().catch(report) };
}

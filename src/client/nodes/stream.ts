import { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, openConnection } from './connection.ts';
import { accessRefused, notDone } from './outcomes.ts';
import type { NodePool } from './pool.ts';

/** Like `followStream`, but resolves when any of `signals` is aborted. */
export async function watchStream(
  pool: NodePool,
  request: Buffer,
  onLine: (line: string) => void,
  signals: readonly AbortSignal[],
): Promise<void> {
  await followStream(pool.settings, request, onLine, AbortSignal.any([...signals]));
}

/**
 * Sends a request that begins a stream, to one node after the other until one answers `OK`, and calls back for each
 * line. Resolves when `signal` is aborted.
 * @throws RaftkvError if no node starts the stream: ACCESS_REFUSED if any of them refused the login, otherwise
 * NOT_DONE; WATCH_ENDED if the stream ends
 */
export async function followStream(
  settings: ClientSettings,
  request: Buffer,
  onLine: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  let why = '';
  let loginError: RaftkvError | null = null;
  for (const address of settings.nodes) {
    if (signal.aborted) return;
    let hasBegun = false;
    why = await new Promise<string>((resolve) => {
      const connection = openConnection<string>(address, settings, {
        onReady: () => connection.send('', request),
        hasMoreLines(_, { line }) {
          if (hasBegun) onLine(line);
          else hasBegun = line === 'OK';
          return hasBegun;
        },
        onReply(_, { line }) {
          // The last word of a stream says only that the node stops.
          if (!hasBegun) resolve(`the node answered "${line}"`);
          connection.destroy();
        },
        // Nothing may change for a while.
        onSilent: () => hasBegun || connection.destroy(),
        onClosed(reason, refusal) {
          if (refusal !== null) loginError = accessRefused(reason);
          signal.removeEventListener('abort', connection.destroy);
          resolve(reason);
        },
      });
      signal.addEventListener('abort', connection.destroy);
    });
    if (signal.aborted) return;
    if (hasBegun) throw new RaftkvError('WATCH_ENDED', `the stream of changes ended: ${why}`, 'Watch again.');
  }
  throw loginError ?? notDone(why);
}

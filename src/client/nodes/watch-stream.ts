/** The connection of `watch`. Its stream cannot be resumed, so it fails over only until a node has started it. */
import { RaftkvError } from '../../base/errors.ts';
import type { CloseInfo, Connection } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import { accessRefusedError, isDenial, notDoneError, permissionDeniedError } from './outcomes.ts';
import type { NodePool } from './pool.ts';

interface StreamAttemptResult extends CloseInfo {
  readonly hasStarted: boolean;
  /** The node's response if it was not `OK`; otherwise empty. */
  readonly refusal: string;
  /** Set if the watch must fail instead of trying another node. It is wrapped because a callback can throw anything. */
  readonly fatal: { readonly error: unknown } | null;
}

/**
 * Sends `request` to each node in turn until one answers `OK`, and then calls `onLine` for each line. Resolves when
 * any of `signals` is aborted, and rejects with anything that `onLine` throws.
 * @throws RaftkvError if no node starts the stream: ACCESS_REFUSED if the user may not read all keys or the login
 * is refused, otherwise NOT_DONE; WATCH_ENDED if the stream ends; CONFIG_INVALID if the nodes belong to
 * different clusters
 */
export async function watchStream(
  pool: NodePool,
  request: Buffer,
  onLine: (line: string) => void,
  signals: readonly AbortSignal[],
): Promise<void> {
  const isAborted = () => signals.some(({ aborted }) => aborted);
  const tried = new Set<Endpoint>();
  let error = notDoneError('no node has answered yet');
  while (!isAborted()) {
    // Resolving a host name can add endpoints.
    const untried = pool.endpoints.all.filter((each) => !tried.has(each));
    // Nodes in backoff come last. They are not skipped, because each node gets only one attempt.
    const node = untried.find((each) => pool.isAvailable(each)) ?? untried[0];
    if (node === undefined) throw error;
    tried.add(node);
    const { hasStarted, refusal, fatal, cause, message, reason } = await streamFromNode(
      pool,
      node,
      request,
      onLine,
      signals,
    );
    if (fatal !== null) throw fatal.error;
    if (isAborted()) return;
    if (hasStarted) throw new RaftkvError('WATCH_ENDED', `the stream of changes ended: ${message}`, 'Watch again.');
    if (isDenial(refusal)) throw permissionDeniedError(refusal);
    if (cause === 'login-refused') throw accessRefusedError(message);
    error = notDoneError(message, reason);
  }
}

/** Resolves when the connection has closed. */
function streamFromNode(
  pool: NodePool,
  node: Endpoint,
  request: Buffer,
  onLine: (line: string) => void,
  signals: readonly AbortSignal[],
): Promise<StreamAttemptResult> {
  return new Promise((resolve) => {
    let hasStarted = false;
    let refusal = '';
    let fatal: StreamAttemptResult['fatal'] = null;
    const abort = () => connection.destroy();
    const failWith = (error: unknown) => {
      fatal ??= { error };
      connection.destroy();
    };
    // Once it has started, the stream is silent for as long as nothing changes.
    const giveUpUnlessStarted = () => {
      if (!hasStarted) connection.fail('the node does not answer');
    };
    const connection: Connection<string> = pool.connect<string>(node, {
      onReady: () => connection.send('', request),
      hasMoreLines(_, { line }) {
        if (hasStarted) {
          try {
            onLine(line);
          } catch (error) {
            failWith(error);
          }
        } else if (line === 'OK') {
          hasStarted = true;
          connection.markStreamIdle();
        } else {
          refusal = line;
          connection.fail(`the node answered "${line}"`);
        }
        return true;
      },
      onTimeout: giveUpUnlessStarted,
      onClosed(info) {
        removeListener();
        for (const signal of signals) signal.removeEventListener('abort', abort);
        resolve({ ...info, hasStarted, refusal, fatal });
      },
    });
    const removeListener = pool.addListener({
      onNodeFailed(failed) {
        if (failed === node) giveUpUnlessStarted();
      },
      onMisconfigured: failWith,
    });
    for (const signal of signals) signal.addEventListener('abort', abort);
  });
}

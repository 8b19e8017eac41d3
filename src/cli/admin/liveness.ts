import type { IncomingMessage } from 'node:http';
import { hostAndPort } from '../../base/addresses.ts';
import { type OperatorAccess, requestAdmin } from './admin-client.ts';
import { type AdminAddress, NodeFailure } from './node-failure.ts';
import { SILENCE_WARNING_MS, warnOfSilence, watchSilence } from './silence.ts';

/**
 * A node sends nothing while it writes a snapshot or compares the replicas, which can take many minutes. No timeout
 * can tell that from a frozen node, but `/livez` can.
 */

/** Far longer than a flooded node takes to answer a probe. */
const SILENCE_MS_MAX = 10_000;

/** Makes a command say, once per node, that it is waiting for a frozen node. */
export function withSilenceWarnings(access: OperatorAccess): OperatorAccess {
  const onSilence = ({ id, host, adminPort }: AdminAddress): void =>
    warnOfSilence(`node ${id} (${hostAndPort(host, adminPort)})`);
  return { ...access, onSilence };
}

/**
 * Waits for the headers of a response for as long as the node answers probes. Silence during the body is only reported,
 * because a download is expensive to repeat, and has its own timeout.
 * @param abort makes `responding` reject
 * @throws NodeFailure
 */
export async function whileResponsive(
  access: OperatorAccess,
  node: AdminAddress,
  abort: () => void,
  responding: Promise<IncomingMessage>,
): Promise<IncomingMessage> {
  let response: IncomingMessage | undefined;
  let failure: NodeFailure | undefined;
  const stop = watchLiveness(
    access,
    node,
    () => response?.socket?.bytesRead ?? 0,
    (silentMs) => {
      if (silentMs >= SILENCE_WARNING_MS) access.onSilence?.(node);
      if (silentMs < SILENCE_MS_MAX || response !== undefined) return;
      failure = new NodeFailure('silent', `no response within ${SILENCE_MS_MAX} ms`);
      abort();
    },
  );
  try {
    response = await responding;
    return response.once('close', stop);
  } catch (error) {
    stop();
    throw failure ?? error;
  }
}

/** Like `watchSilence`, but probes the node while no bytes arrive. */
function watchLiveness(
  access: OperatorAccess,
  node: AdminAddress,
  countBytes: () => number,
  onSilence: (silentMs: number) => void,
): () => void {
  const stopped = new AbortController();
  let answerCount = 0;
  let isProbing = false;
  const probe = async (): Promise<void> => {
    isProbing = true;
    const livez = { path: '/livez', msMax: SILENCE_MS_MAX, signal: stopped.signal };
    const response = await requestAdmin({ ...access, login: null }, node, livez).catch(() => null);
    response?.resume();
    if (response !== null) answerCount++;
    isProbing = false;
  };
  const stop = watchSilence(
    () => countBytes() + answerCount,
    (silentMs) => {
      if (!isProbing) void probe();
      onSilence(silentMs);
    },
  );
  return () => {
    stop();
    stopped.abort();
  };
}

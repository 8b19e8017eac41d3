import { EventEmitter, once } from 'node:events';
import { systemClock } from '../../src/base/clock.ts';
import { createLogger } from '../../src/cli/terminal/log.ts';
import { embedNode } from '../../src/library/node.ts';
import type { NodeMessage } from '../../src/node/messages.ts';
import { runNode } from '../../src/node/run-node.ts';
import type { NodeEvent, RunNode, RunningNode } from '../../src/node/types.ts';
import type { NodeProcess } from './node-process.ts';

/**
 * Runs a node inside the test process with the library's `startNode`, which avoids the startup cost and cold code of a
 * new process. SIGKILL closes the node's connections and files immediately, without replying to pending requests or
 * transferring leadership. Tests of what a killed process leaves on disk, or of paused processes, need real processes.
 */
const START_MS_MAX = 60_000;
const EXIT_OK = 0;
const EXIT_FAILURE = 1;

/**
 * `hasFreshAddresses`: as in `NodeContext`. Otherwise each new cluster waits
 * for an election timeout, which is a second in tests.
 */
export function startNodeInProcess(
  id: number,
  config: string,
  join: boolean,
  hasFreshAddresses: boolean,
  log: (line: string) => void,
): NodeProcess {
  const events = new EventEmitter().setMaxListeners(0);
  const seen = new Set<NodeMessage['kind']>();
  let isEnding = false;
  let ended: number | string | null = null;
  let failure: unknown = null;
  const end = (how: number | string) => {
    if (ended !== null) return;
    ended = how;
    log(`test harness: node ${id} ended: ${ended}`);
    events.emit('ended');
  };
  const fail = (error: unknown) => {
    failure = error;
    log(`test harness: ${error}`);
    end(EXIT_FAILURE);
  };

  let running: RunningNode | null = null;
  const runAndWatch: RunNode = async (loaded, nodeId, context) => {
    const onEvent = (event: NodeEvent) => {
      if (event.kind !== 'fatal') {
        seen.add(event.kind);
        events.emit(event.kind);
      }
      context.onEvent(event);
    };
    running = await runNode(loaded, nodeId, { ...context, hasFreshAddresses, onEvent });
    return running;
  };
  const to = { write: (line: string) => log(line.trimEnd()) };
  const logger = createLogger('info', { node: id }, to);
  const starting = embedNode({ id, config, join, logger }, runAndWatch, systemClock);
  starting.then((node) => node.ended.then(() => end(EXIT_OK), fail), fail);
  const close = async (signal: 'SIGTERM' | 'SIGKILL') => {
    const node = await starting;
    if (signal === 'SIGTERM') return node.close();
    await running?.abandon();
    end(signal);
  };
  return {
    id,
    pid: process.pid,
    isRunning: () => ended === null && !isEnding,
    async event(kind) {
      if (seen.has(kind)) return;
      const both = new AbortController();
      const options = { signal: AbortSignal.any([AbortSignal.timeout(START_MS_MAX), both.signal]) };
      if (ended === null)
        await Promise.race([once(events, kind, options), once(events, 'ended', options)]).finally(() => both.abort());
      if (!seen.has(kind)) throw failure ?? new Error(`node ${id} ended (${ended}) before "${kind}"`);
    },
    signal(signal) {
      if (signal !== 'SIGTERM' && signal !== 'SIGKILL')
        throw new Error(`node ${id} runs within the test: it can't be sent ${signal}`);
      isEnding = true;
      close(signal).catch(fail);
    },
    async exited() {
      if (ended === null) await once(events, 'ended');
      return ended ?? EXIT_FAILURE;
    },
  };
}

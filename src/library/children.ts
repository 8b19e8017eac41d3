/** Manages the node processes of a local cluster by node id, and waits for changes in their state. */

import { systemClock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Config } from '../config/schema.ts';
import { PendingRequests } from '../replica/pending-requests.ts';
import { type ChildNode, readLog, startChildNode } from './child-node.ts';

/** Long enough that a slow machine never causes a timeout. */
const WAIT_TIMEOUT_MS = 60_000;

export interface ChildNodes {
  /** Without `config`, the node waits until `configure` is called. */
  start(id: number, config?: Config): void;
  configure(config: Config): void;
  /**
   * Resolves when the node accepts requests.
   * @throws RaftkvError NODE_ENDED if it exits first; NOT_DONE on timeout
   */
  waitUntilServing(id: number): Promise<void>;
  /** Resolves with the leader's id once there is a leader. @throws RaftkvError NOT_DONE on timeout */
  leader(): Promise<number>;
  /** Resolves when the process has exited. */
  kill(id: number): Promise<void>;
  /** @throws RaftkvError NODE_ENDED if the node has exited */
  pause(id: number): Promise<void>;
  /** @throws RaftkvError NODE_ENDED if the node has exited */
  resume(id: number): Promise<void>;
  killAll(): Promise<void>;
}

export function createChildren(folder: string): ChildNodes {
  const nodes = new Map<number, ChildNode>();
  const waits = new PendingRequests(systemClock);
  /** Resolves with the first non-null result of `poll`, which runs whenever a node's state changes. */
  const waitFor = <T>(what: string, poll: () => T | null): Promise<T> => {
    const onAbort = () => {
      const message = `timed out after ${WAIT_TIMEOUT_MS} ms waiting for ${what}`;
      throw new RaftkvError('NOT_DONE', message, 'Check that a majority of the nodes is running and not paused.');
    };
    return waits.wait({ poll: () => poll() ?? undefined, timeoutMs: WAIT_TIMEOUT_MS, onAbort });
  };
  const nodeOf = (id: number) => {
    const node = nodes.get(id);
    if (node === undefined) throw new RaftkvError('REQUEST_INVALID', `the cluster has no node ${id}`);
    return node;
  };
  const liveNodeOf = (id: number, action: string) => {
    const node = nodeOf(id);
    if (node.exitReason === null) return node;
    const message = `cannot ${action} node ${id}, because it has exited: ${node.exitReason}`;
    throw new RaftkvError('NODE_ENDED', message, `Call restart(${id}) first.`);
  };
  const kill = async (id: number) => {
    const node = nodeOf(id);
    node.kill();
    await waitFor(`node ${id} to exit`, () => node.exitReason);
  };
  return {
    start(id, config) {
      const node = startChildNode(id, folder, () => waits.pollAll());
      nodes.set(id, node);
      if (config !== undefined) node.configure(config);
    },
    configure(config) {
      for (const node of nodes.values()) node.configure(config);
    },
    async waitUntilServing(id) {
      await waitFor(`node ${id} to become ready`, () => {
        const { exitReason, reportedState } = nodeOf(id);
        if (exitReason === null) return reportedState.isServing || null;
        throw new RaftkvError(
          'NODE_ENDED',
          `node ${id} exited before it was ready: ${exitReason}\n${readLog(folder, id)}`,
        );
      });
    },
    leader: () => waitFor('a leader', () => findLeaderId(nodes)),
    kill,
    pause: async (id) => liveNodeOf(id, 'pause').pause(),
    resume: async (id) => liveNodeOf(id, 'resume').resume(),
    async killAll() {
      await Promise.all([...nodes.keys()].map(kill));
    },
  };
}

/** Returns the running node that claims leadership in the highest term, or null. Ignores paused nodes. */
function findLeaderId(nodes: ReadonlyMap<number, ChildNode>): number | null {
  const running = [...nodes].filter(([, { exitReason, isPaused }]) => exitReason === null && !isPaused);
  const newestTerm = Math.max(...running.map(([, { reportedState }]) => reportedState.term));
  const [leader] =
    running.find(([id, { reportedState }]) => reportedState.leader === id && reportedState.term === newestTerm) ?? [];
  return leader ?? null;
}

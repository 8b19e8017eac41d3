/** Manages the node processes of a local cluster by node id, and waits for changes in their state. */
import { RaftkvError } from '../base/errors.ts';
import type { Config } from '../config/schema.ts';
import { type ChildNode, readLog, startChildNode } from './child-node.ts';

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
  const waiter = createWaiter();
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
    await waiter.waitFor(`node ${id} to exit`, () => node.exitReason);
  };
  return {
    start(id, config) {
      const node = startChildNode(id, folder, waiter.notify);
      nodes.set(id, node);
      if (config !== undefined) node.configure(config);
    },
    configure(config) {
      for (const node of nodes.values()) node.configure(config);
    },
    async waitUntilServing(id) {
      await waiter.waitFor(`node ${id} to become ready`, () => {
        const { exitReason, reportedState } = nodeOf(id);
        if (exitReason === null) return reportedState.isServing || null;
        throw new RaftkvError(
          'NODE_ENDED',
          `node ${id} exited before it was ready: ${exitReason}\n${readLog(folder, id)}`,
        );
      });
    },
    leader: () => waiter.waitFor('a leader', () => findLeaderId(nodes)),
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

/** Long enough that a slow machine never causes a timeout. */
const WAIT_TIMEOUT_MS = 60_000;

/** Waits for conditions, which are reevaluated on every `notify`. */
function createWaiter() {
  const checks = new Set<() => void>();
  return {
    notify() {
      for (const check of [...checks]) check();
    },
    /** Resolves with the first non-null result of `poll`. Rejects if it throws, or after `WAIT_TIMEOUT_MS`. */
    waitFor<T>(what: string, poll: () => T | null): Promise<T> {
      return new Promise((resolve, reject) => {
        const finish = (settle: () => void) => {
          clearTimeout(timer);
          checks.delete(check);
          settle();
        };
        const check = () => {
          try {
            const result = poll();
            if (result !== null) finish(() => resolve(result));
          } catch (error) {
            finish(() => reject(error));
          }
        };
        const message = `timed out after ${WAIT_TIMEOUT_MS} ms waiting for ${what}`;
        const onTimeout = () =>
          reject(new RaftkvError('NOT_DONE', message, 'Check that a majority of the nodes is running and not paused.'));
        const timer = setTimeout(finish, WAIT_TIMEOUT_MS, onTimeout);
        checks.add(check);
        check();
      });
    },
  };
}

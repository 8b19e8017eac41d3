import { RaftkvError } from '../base/errors.ts';
import type { Config } from '../config/schema.ts';
import { type ChildNode, readLog, startChildNode } from './child-node.ts';

/** The processes of a local cluster, by the ids of their nodes. */
export interface Children {
  /** Without a configuration, the node waits for `configure`. */
  start(id: number, config?: Config): void;
  configure(config: Config): void;
  /**
   * Resolves when the node serves.
   * @throws RaftkvError NODE_ENDED if it ends before; NOT_DONE if it does not come to that
   */
  waitUntilServing(id: number): Promise<void>;
  /** Resolves with the node that leads, as soon as one does. @throws RaftkvError NOT_DONE */
  leader(): Promise<number>;
  /** Resolves when the process has ended. */
  kill(id: number): Promise<void>;
  killAll(): Promise<void>;
}

export function createChildren(folder: string): Children {
  const nodes = new Map<number, ChildNode>();
  const waiter = createWaiter();
  const nodeOf = (id: number) => {
    const node = nodes.get(id);
    if (node === undefined) throw new RaftkvError('REQUEST_INVALID', `the cluster has no node ${id}`);
    return node;
  };
  const kill = async (id: number) => {
    nodeOf(id).kill();
    await waiter.waitFor(`node ${id} to end`, () => nodeOf(id).exitReason);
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
      await waiter.waitFor(`node ${id} to serve`, () => {
        const { exitReason, news } = nodeOf(id);
        if (exitReason === null) return news.isServing || null;
        throw new RaftkvError('NODE_ENDED', `node ${id} ended before it served: ${exitReason}\n${readLog(folder, id)}`);
      });
    },
    leader: () => waiter.waitFor('a leader', () => leaderOf(nodes)),
    kill,
    async killAll() {
      await Promise.all([...nodes.keys()].map(kill));
    },
  };
}

/** The running node that says that it leads in the newest term; null if there is none. */
function leaderOf(nodes: ReadonlyMap<number, ChildNode>): number | null {
  const running = [...nodes].filter(([, { exitReason }]) => exitReason === null);
  const newestTerm = Math.max(...running.map(([, { news }]) => news.term));
  const [leader] = running.find(([id, { news }]) => news.leader === id && news.term === newestTerm) ?? [];
  return leader ?? null;
}

/** Only what never comes takes so long, however busy the machine is. */
const WAIT_MS_MAX = 60_000;

/** Waits for conditions that can only become true when something happens. */
function createWaiter() {
  const checks = new Set<() => void>();
  return {
    notify() {
      for (const check of [...checks]) check();
    },
    /**
     * Resolves with the first answer of `ask` that is not null. Rejects with what it throws, or after `WAIT_MS_MAX`.
     */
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
        const message = `waited ${WAIT_MS_MAX} ms for ${what}`;
        const onTimeout = () => reject(new RaftkvError('NOT_DONE', message, 'Is a majority of the nodes running?'));
        const timer = setTimeout(finish, WAIT_MS_MAX, onTimeout);
        checks.add(check);
        check();
      });
    },
  };
}

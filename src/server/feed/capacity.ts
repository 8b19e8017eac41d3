import type { Clock } from '../../base/clock.ts';
import { bytesText } from '../../base/format.ts';
import type { Logger } from '../../base/logger.ts';

/**
 * Detects that a node rejects requests because its store, its connection table or its table of request IDs is full.
 * None affects readiness, because reads and the operator's cleanup still work. A full quota is not reported here.
 */

export type Resource = 'store' | 'connections' | 'requestIds';

interface CapacityUsage {
  readonly storeBytes: number;
  readonly isAtConnectionLimit: boolean;
  /** See `RequestRecords.usage`. */
  readonly requestIdsUsage: number;
  /** Cumulative counts, which `stats reset` may lower. */
  readonly rejections: Readonly<Record<Resource, number>>;
}

export interface CapacityProblem {
  readonly resource: Resource;
  readonly message: string;
}

interface CapacityOptions {
  readonly nodeId: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly logger: Logger;
  readonly limits: { readonly storeBytesMax: number; readonly itemBytesMax: number };
  /** Returns null unless the node is ready: one that is catching up has the store of an earlier time. */
  readonly readUsage: () => CapacityUsage | null;
}

/** How often `check` must run, so that the log does not depend on anyone requesting the status. */
export const CAPACITY_CHECK_INTERVAL_MS = 1_000;
/** How long a rejection is reported. Expiring items and closing connections would otherwise make the report flap. */
const REJECTION_WINDOW_MS = 10_000;
/**
 * A store never fills to the last byte, so it counts as full once the largest item no longer fits. In a small store,
 * that can be at half of the limit, so less than this share must be free too.
 */
const FULL_STORE_FREE_RATIO = 0.01;

const RESOURCES = {
  store: {
    name: 'the store',
    rejected: 'writes',
    code: 'STORE_FULL',
    remedy:
      'Find the cause with `raftkv usage`, then run `raftkv cli delete --prefix` or raise limits.storeBytesMax on every node.',
  },
  connections: {
    name: 'the connection table',
    rejected: 'clients',
    code: 'CONNECTIONS_FULL',
    remedy: 'Find the cause with `raftkv usage`, or raise limits.connectionsMax and the open file limit.',
  },
  requestIds: {
    name: 'the table of request IDs',
    rejected: 'HTTP writes',
    code: 'REQUEST_IDS_FULL',
    remedy: 'Raise limits.storeBytesMax on every node, or omit the requestId from writes that are safe to repeat.',
  },
} as const;

/** Returns `check`, which lists the current problems, and logs when one begins or ends. */
export function createCapacityCheck(options: CapacityOptions): () => CapacityProblem[] {
  const trackers = (Object.keys(RESOURCES) as Resource[]).map((resource) => trackResource(resource, options));
  return () => {
    const usage = options.readUsage();
    return usage === null ? [] : trackers.map((update) => update(usage)).filter(({ message }) => message !== '');
  };
}

function trackResource(resource: Resource, options: CapacityOptions): (usage: CapacityUsage) => CapacityProblem {
  const { nodeId, clock, logger } = options;
  const { name, rejected, code, remedy } = RESOURCES[resource];
  const recently = `node ${nodeId} rejected ${rejected} in the last ${REJECTION_WINDOW_MS / 1000} s because ${name} was full`;
  let rejections = 0;
  let rejectedAtMs = Number.NEGATIVE_INFINITY;
  /** Null unless the latest log line says that the resource is full. */
  let loggedAtMs: number | null = null;
  return (usage) => {
    const nowMs = clock.monotonicMs();
    if (usage.rejections[resource] !== rejections && usage.rejections[resource] > 0) rejectedAtMs = nowMs;
    rejections = usage.rejections[resource];
    const message =
      describeIfFull(resource, usage, options) || (nowMs - rejectedAtMs < REJECTION_WINDOW_MS ? recently : '');
    if (message !== '' && loggedAtMs === null) {
      logger.error({ code, remedy }, message);
      loggedAtMs = nowMs;
    } else if (message === '' && loggedAtMs !== null && nowMs - loggedAtMs >= REJECTION_WINDOW_MS) {
      logger.info({}, `${name} is no longer full`);
      loggedAtMs = null;
    }
    return { resource, message };
  };
}

function describeIfFull(resource: Resource, usage: CapacityUsage, { nodeId, limits }: CapacityOptions): string {
  switch (resource) {
    case 'store': {
      const { storeBytesMax, itemBytesMax } = limits;
      if (storeBytesMax - usage.storeBytes >= Math.min(itemBytesMax, storeBytesMax * FULL_STORE_FREE_RATIO)) return '';
      // The text is the same on all nodes, so that it is listed once.
      return `the store is full (${bytesText(storeBytesMax)}): writes that do not fit are rejected, but reads and deletes work`;
    }
    case 'connections':
      if (!usage.isAtConnectionLimit) return '';
      return `the connection table of node ${nodeId} is full: new clients are rejected`;
    case 'requestIds':
      if (usage.requestIdsUsage < 1) return '';
      return 'the table of request IDs is full for at least one user: its HTTP writes with a new requestId are rejected until older IDs expire, or limits.storeBytesMax is raised';
  }
}

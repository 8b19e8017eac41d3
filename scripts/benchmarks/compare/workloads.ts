/** The rows of the comparison table. */

/** What a system must support to run a workload, beyond plain reads and writes. */
export type Feature = 'pipelining' | 'transactions' | 'subscriptions' | 'http';

/** What the load generator does in one run. */
export interface Load {
  readonly operation: 'populate' | 'write' | 'read' | 'transaction' | 'notification';
  /** Concurrent clients, each of which waits for its responses; for notifications, the subscribers. */
  readonly clients: number;
  /** Requests that each client sends at once; 1 by default. */
  readonly pipeline?: number;
  readonly needs?: Feature;
}

export interface Workload extends Load {
  /** Selects the workload with `--only`. */
  readonly id: string;
  readonly label: string;
}

const WRITES: Workload = { id: 'write-64', label: 'Writes, 64 clients', operation: 'write', clients: 64 };
const READS: Workload = { id: 'read-64', label: 'Reads, 64 clients', operation: 'read', clients: 64 };
const TRANSACTIONS: Workload = {
  id: 'transaction',
  label: 'Transactions, 64 clients',
  operation: 'transaction',
  clients: 64,
  needs: 'transactions',
};

/** Together, these exercise the main code paths of every system. */
export const WARM_UP_WORKLOADS: readonly Workload[] = [WRITES, TRANSACTIONS, READS];

export const WORKLOADS: readonly Workload[] = [
  { ...WRITES, id: 'write-1', label: 'Writes, 1 client', clients: 1 },
  WRITES,
  READS,
  { ...WRITES, id: 'pipeline', label: 'Pipelined writes, 64 clients × 16', pipeline: 16, needs: 'pipelining' },
  TRANSACTIONS,
  { ...WRITES, id: 'http-write', label: 'HTTP writes, 64 clients', needs: 'http' },
  { ...READS, id: 'http-read', label: 'HTTP reads, 64 clients', needs: 'http' },
  // Last, because it leaves a backlog and many new keys behind.
  {
    id: 'notification',
    label: 'Notifications, 1,000 subscribers',
    operation: 'notification',
    clients: 1000,
    needs: 'subscriptions',
  },
];

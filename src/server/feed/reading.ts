import { type Cause, distinctCauses } from '../../base/cause.ts';
import { certificateExpiryMs } from '../../base/certificate-expiry.ts';
import type { Clock } from '../../base/clock.ts';
import type { TlsIdentity } from '../../base/tls.ts';
import type { RequestIdsSummary } from '../../kv/request-records.ts';
import type { ReplicaMetrics } from '../../replica/metrics.ts';
import type { MembersView, Replica, ReplicaStatus } from '../../replica/replica.ts';
import type { TcpTransport } from '../../transport/transport.ts';
import type { ClientPort } from '../clients/client-port.ts';
import type { CapacityProblem, Resource } from './capacity.ts';

/** The replica's status, extended with the problems of the node's other components. */
export interface NodeStatus extends ReplicaStatus {
  /** The resources whose exhaustion makes this node reject requests. */
  readonly full?: readonly Resource[];
  /** `healthProblem` without the problems of `full`. */
  readonly replicaProblem: string;
  /** Absent until the client port is open. */
  readonly requestIds?: RequestIdsSummary | undefined;
}

/**
 * A point-in-time view of a node's status and statistics, from which the Prometheus metrics and the feed's samples are
 * built. The node's components maintain their own statistics whether or not anyone reads them.
 */
export interface NodeMetricsReading {
  readonly version: string;
  /** The output of `raftkv --version`. */
  readonly build: string;
  readonly uptimeSeconds: number;
  readonly ready: boolean;
  /** Why the node is not ready; empty if it is ready. */
  readonly reason: string;
  readonly reasonCode?: Cause['code'];
  readonly storeBytesMax: number;
  /** Null while the node is recovering its log, like the other fields that come from its components. */
  readonly status: NodeStatus | null;
  readonly replica: ReplicaMetrics | null;
  /** Null if this node is not the leader. */
  readonly members: MembersView | null;
  readonly transport: ReturnType<TcpTransport['stats']> | null;
  readonly clients: MeasuredComponents['clients'];
  /** When the node's certificate chain expires, in milliseconds since the Unix epoch; null without TLS. */
  readonly certificateExpiryMs: number | null;
  /** Space on the data directory's file system; null if the query has not completed yet or has failed. */
  readonly disk: DiskSpace | null;
}

interface DiskSpace {
  readonly sizeBytes: number;
  /** The space available to the user running this process. */
  readonly freeBytes: number;
}

/** The components of the node that keep statistics. Each is null until it has started. */
export interface MeasuredComponents {
  replica: { readonly replica: Pick<Replica, 'status' | 'members'>; readonly metrics: ReplicaMetrics } | null;
  transport: Pick<TcpTransport, 'stats'> | null;
  clients: Pick<
    ClientPort,
    | 'counters'
    | 'connections'
    | 'connectionsMax'
    | 'lockWaiters'
    | 'turnWaits'
    | 'subscribers'
    | 'acceptedConnections'
    | 'users'
    | 'quotas'
    | 'requestIds'
  > | null;
  /** The certificate used for new connections; null if no port uses TLS. */
  identity: TlsIdentity | null;
}

/** The inputs to a reading that do not come from the node's components. */
export interface ReadingSources extends Pick<NodeMetricsReading, 'version' | 'build' | 'storeBytesMax'> {
  readonly clock: Clock;
  readonly readiness: () => Pick<NodeMetricsReading, 'ready' | 'reason' | 'reasonCode'>;
  readonly diskSpace: () => Promise<DiskSpace>;
  readonly capacityProblems?: () => readonly CapacityProblem[];
  readonly warnings?: () => readonly Cause[];
}

export function createMetricsReader(
  parts: Readonly<MeasuredComponents>,
  sources: ReadingSources,
): () => NodeMetricsReading {
  const { clock, readiness, diskSpace, capacityProblems = () => [], warnings = () => [], ...constants } = sources;
  const startedAtMs = clock.monotonicMs();
  let disk: DiskSpace | null = null;
  let isQueryPending = false;
  /**
   * Queries disk space in the background, so a reading uses the previous result and never waits for the disk. Only one
   * query is in flight at a time, in case the disk hangs.
   */
  const refreshDiskSpace = async () => {
    if (isQueryPending) return;
    isQueryPending = true;
    disk = await diskSpace().catch(() => null);
    isQueryPending = false;
  };
  void refreshDiskSpace();
  return () => {
    const { transport, clients, identity } = parts;
    const status = parts.replica && extendStatus(parts.replica.replica.status(), capacityProblems(), warnings());
    return {
      ...constants,
      uptimeSeconds: Math.floor((clock.monotonicMs() - startedAtMs) / 1000),
      ...readiness(),
      status: status && { ...status, requestIds: clients?.requestIds },
      replica: parts.replica?.metrics ?? null,
      members: status?.role === 'leader' ? (parts.replica?.replica.members() ?? null) : null,
      transport: transport?.stats() ?? null,
      clients,
      certificateExpiryMs: identity && certificateExpiryMs(identity, clock.wallMs()),
      // A getter, so that readings taken only for their counters do not query the file system.
      get disk() {
        void refreshDiskSpace();
        return disk;
      },
    };
  };
}

/** Reports the problems in the replica's own fields, where older commands and peers also look for them. */
function extendStatus(
  status: ReplicaStatus,
  problems: readonly CapacityProblem[],
  causes: readonly Cause[],
): NodeStatus {
  const warnings = distinctCauses(causes);
  const full = problems.map(({ resource }) => resource);
  const messages = [status.healthProblem, ...problems.map(({ message }) => message)];
  return {
    ...status,
    full,
    replicaProblem: status.healthProblem,
    refusesWrites: status.refusesWrites || full.includes('store'),
    healthProblem: messages.filter((message) => message !== '').join('; '),
    healthProblemCode: status.healthProblemCode || (full.length > 0 ? 'full' : ''),
    warnings: [...status.warnings, ...warnings.map(({ text }) => text)],
    warningCodes: [...status.warningCodes, ...warnings.map(({ code }) => code)],
  };
}

import type { Clock } from '../../base/clock.ts';
import { expiryMsOf, type TlsIdentity } from '../../base/tls.ts';
import type { ReplicaMetrics } from '../../replica/metrics.ts';
import type { MembersView, Replica, ReplicaStatus } from '../../replica/replica.ts';
import type { TcpTransport } from '../../transport/transport.ts';
import type { ClientPort } from '../clients/client-port.ts';

/**
 * What a node knows of itself, and has counted and measured, as of one moment. The metrics and the samples of the feed
 * show it. The parts of the node keep their numbers themselves, whether anyone asks or not.
 */
export interface Reading {
  readonly version: string;
  /** As `raftkv --version` prints it. */
  readonly build: string;
  readonly uptimeSeconds: number;
  readonly ready: boolean;
  /** Why it is not ready; empty if it is. */
  readonly reason: string;
  readonly storeBytesMax: number;
  /** Null while the node recovers its log, as all that comes from its parts. */
  readonly status: ReplicaStatus | null;
  readonly replica: ReplicaMetrics | null;
  /** Null if this node does not lead. */
  readonly members: MembersView | null;
  readonly transport: ReturnType<TcpTransport['stats']> | null;
  readonly clients: MeasuredParts['clients'];
  /** In milliseconds since the Unix epoch; null without TLS. */
  readonly certificateExpiryMs: number | null;
  /** The file system of the data directory; null if it has not answered, or with an error. */
  readonly disk: DiskSpace | null;
}

interface DiskSpace {
  readonly sizeBytes: number;
  /** As much as the user of this process may write. */
  readonly freeBytes: number;
}

/** The parts of the node that count. Each is null until it has started. */
export interface MeasuredParts {
  replica: { readonly replica: Pick<Replica, 'status' | 'members'>; readonly metrics: ReplicaMetrics } | null;
  transport: Pick<TcpTransport, 'stats'> | null;
  clients: Pick<ClientPort, 'counters' | 'connections' | 'connectionsMax' | 'subscribers'> | null;
  /** The certificate that new connections use; null if all ports are plain. */
  identity: TlsIdentity | null;
}

/** What a reading has besides. */
export interface ReadingSources extends Pick<Reading, 'version' | 'build' | 'storeBytesMax'> {
  readonly clock: Clock;
  readonly readiness: () => Pick<Reading, 'ready' | 'reason'>;
  readonly diskSpace: () => Promise<DiskSpace>;
}

export function createReader(parts: Readonly<MeasuredParts>, sources: ReadingSources): () => Reading {
  const { clock, readiness, diskSpace, ...constants } = sources;
  const startedAtMs = clock.monotonicMs();
  let disk: DiskSpace | null = null;
  let isQueryPending = false;
  /** A reading waits for no disk: it tells what was asked for before. A disk that hangs is asked only once. */
  const refreshDiskSpace = async () => {
    if (isQueryPending) return;
    isQueryPending = true;
    disk = await diskSpace().catch(() => null);
    isQueryPending = false;
  };
  void refreshDiskSpace();
  return () => {
    void refreshDiskSpace();
    const { transport, clients, identity } = parts;
    const status = parts.replica?.replica.status() ?? null;
    return {
      ...constants,
      uptimeSeconds: Math.floor((clock.monotonicMs() - startedAtMs) / 1000),
      ...readiness(),
      status,
      replica: parts.replica?.metrics ?? null,
      members: status?.role === 'leader' ? (parts.replica?.replica.members() ?? null) : null,
      transport: transport?.stats() ?? null,
      clients,
      certificateExpiryMs: identity && expiryMsOf(identity),
      disk,
    };
  };
}

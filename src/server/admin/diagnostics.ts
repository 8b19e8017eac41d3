import type { Clock } from '../../base/clock.ts';
import {
  type ClientTraffic,
  type CountedConnection,
  sampleBusiestClients,
  TRAFFIC_SAMPLE_MS,
} from '../diagnostics/busiest-clients.ts';
import type { SlowLogEntry } from '../diagnostics/slow-log.ts';
import type { SlowRequests } from '../diagnostics/slow-requests.ts';
import type { Stall, StallDetector } from '../diagnostics/stall-detector.ts';
import type { RespondingNode } from './responses.ts';

/** The responses of `GET /slowlog` and `GET /clients`. */

export interface Diagnostics {
  readonly stalls: Pick<StallDetector, 'recent'>;
  readonly slowRequests: Pick<SlowRequests, 'thresholdMs' | 'log' | 'durations'>;
  readonly connections: Iterable<CountedConnection>;
}

export interface SlowLogBody extends RespondingNode {
  readonly thresholdMs: number;
  /** The number of slow requests since the node started, including those that the log has not kept. */
  readonly total: number;
  /** Oldest first, like `stalls`. */
  readonly requests: readonly SlowLogEntry[];
  readonly stalls: readonly Stall[];
}

export interface ClientsBody extends RespondingNode {
  /** The period that the counts cover. */
  readonly sampleMs: number;
  readonly clients: readonly ClientTraffic[];
}

export function slowLogBody({ cluster, nodeId }: RespondingNode, { stalls, slowRequests }: Diagnostics): SlowLogBody {
  const { thresholdMs, log, durations } = slowRequests;
  const total = [...durations.values()].reduce((sum, { count }) => sum + count, 0);
  return { cluster, nodeId, thresholdMs, total, requests: log.entries(), stalls: stalls.recent };
}

export async function clientsBody(
  { cluster, nodeId }: RespondingNode,
  { connections }: Diagnostics,
  clock: Clock,
): Promise<ClientsBody> {
  return { cluster, nodeId, sampleMs: TRAFFIC_SAMPLE_MS, clients: await sampleBusiestClients(connections, clock) };
}

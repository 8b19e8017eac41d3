import type { Clock } from '../../base/clock.ts';
import type { NodeReplica } from '../../replica/assembly/node-replica.ts';
import { ElectionTracer } from './election-tracer.ts';
import { IncidentLog } from './incident-log.ts';
import { WriteTracer } from './write-tracer.ts';

/**
 * The tracers that record elections, incidents and individual writes for the cluster feed. They only observe the Raft
 * core's steps.
 */
export interface Tracers {
  readonly elections: ElectionTracer;
  readonly incidents: IncidentLog;
  readonly writes: WriteTracer;
}

export function attachTracers(replica: Pick<NodeReplica, 'core' | 'tickMs' | 'observeSteps'>, clock: Clock): Tracers {
  const elections = new ElectionTracer(clock, replica.core, replica.tickMs);
  const incidents = new IncidentLog(clock, replica.core);
  const writes = new WriteTracer(clock, replica.core);
  replica.observeSteps(elections);
  replica.observeSteps(incidents);
  replica.observeSteps(writes);
  return { elections, incidents, writes };
}

import type { Clock } from '../../base/clock.ts';
import type { NodeReplica } from '../../replica/assembly/node-replica.ts';
import { ElectionTracer } from './election-tracer.ts';
import { WriteTracer } from './write-tracer.ts';

/**
 * The tracers that record elections and individual writes for the cluster feed. They only observe the Raft core's
 * steps.
 */
export interface Tracers {
  readonly elections: ElectionTracer;
  readonly writes: WriteTracer;
}

export function attachTracers(replica: Pick<NodeReplica, 'core' | 'tickMs' | 'observeSteps'>, clock: Clock): Tracers {
  const elections = new ElectionTracer(clock, replica.core, replica.tickMs);
  const writes = new WriteTracer(clock, replica.core);
  replica.observeSteps(elections);
  replica.observeSteps(writes);
  return { elections, writes };
}

import type { ApplyOutcome, ResultSink, TimeSlice } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { ENTRY_HEADER_BYTES, readClusterLevel } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';

/**
 * Applies one committed entry to the state machine. Live application and log replay at startup share this function,
 * because both must produce the same state.
 *
 * See `StateMachine.apply` for `sink`, `pace` and the return value. Only `data` entries produce results or can pause.
 */
export function applyEntry(
  stateMachine: StateMachine,
  entry: Entry,
  sink: ResultSink | null = null,
  pace: TimeSlice | null = null,
): ApplyOutcome {
  switch (entry.kind) {
    case 'data':
      return stateMachine.apply(entry.bytes, ENTRY_HEADER_BYTES, entry.index, sink, pace);
    case 'level':
      stateMachine.raiseLevel(readClusterLevel(entry));
      break;
    case 'noop':
    case 'configuration':
      break;
  }
  stateMachine.appliedIndex = entry.index;
  return 'applied';
}

import type { ApplyOutcome, Pace, ResultSink } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { ENTRY_HEADER_BYTES, levelIn } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';

/**
 * Applies a committed entry. Only this function knows what each kind of entry does to the state machine, because a node
 * must come to the same state whether it applies an entry while it runs, or reads it from its log at the next start.
 *
 * For `sink`, `pace` and the outcome see `StateMachine.apply`. Only entries of the kind `data` have results or pause.
 */
export function applyEntry(
  stateMachine: StateMachine,
  entry: Entry,
  sink: ResultSink | null = null,
  pace: Pace | null = null,
): ApplyOutcome {
  switch (entry.kind) {
    case 'data':
      return stateMachine.apply(entry.bytes, ENTRY_HEADER_BYTES, entry.index, sink, pace);
    case 'level':
      stateMachine.raiseLevel(levelIn(entry));
      break;
    case 'noop':
    case 'configuration':
      break;
  }
  stateMachine.appliedIndex = entry.index;
  return 'applied';
}

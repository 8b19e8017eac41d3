import type { Mutant } from './mutant.ts';

/** Bugs in replay, the change log and undo, which run in the CLI and not in the simulated nodes. */
export const undoMutants: readonly Mutant[] = [
  {
    name: 'replay-skips-level-entries',
    fault: 'replays only write batches, so commands that need a higher cluster level have no effect',
    file: 'replay/replay.ts',
    within: 'replay',
    find: 'apply(entry);',
    replace: "if (entry.kind === 'level') stateMachine.appliedIndex = entry.index; else apply(entry);",
    test: 'test/replay/simulated-clusters.test.ts',
  },
  {
    name: 'undo-restores-half-of-a-transaction',
    fault: 'restores the other keys of a transaction although one of its keys is in conflict',
    file: 'undo/plan.ts',
    find: 'if (isWhole && previous !== null) link(previous, tracked);',
    replace: 'if (isWhole && previous === tracked) link(previous, tracked);',
    test: 'test/undo/model.test.ts',
  },
  {
    name: 'undo-misses-delayed-flush',
    fault: 'does not report a delayed flush_all when it fires, so undo cannot bring its items back',
    file: 'replay/change-tracer.ts',
    within: 'apply',
    find: 'timeMs >= this.#machine.flushAtMs',
    replace: 'timeMs === this.#machine.flushAtMs',
    test: 'test/undo/model.test.ts',
  },
];

import type { Mutant } from './mutant.ts';

/** Planted bugs that make a subscriber's mirror (`kv/items/mirror-cursor.ts`) differ from the store. */
const test = 'test/kv/items/mirror-cursor.test.ts';

export const mirrorMutants: readonly Mutant[] = [
  {
    name: 'removal-without-trace',
    fault: 'does not notify mirrors that an item expired, was deleted or was removed by a rejected set',
    file: 'kv/items/store.ts',
    within: 'remove',
    find: 'this.changes.add(segment, recordOffset);',
    replace: '',
  },
  {
    name: 'flush-without-trace',
    fault: 'does not notify mirrors that the store was flushed',
    file: 'kv/items/store.ts',
    within: 'clear',
    find: 'this.changes.invalidate();',
    replace: '',
    test,
  },
  {
    name: 'changes-survive-snapshot',
    fault: 'assumes that it has seen all changes even though it has since installed a snapshot',
    file: 'kv/state-machine.ts',
    within: 'replaceStateWith',
    find: 'changes.invalidate();',
    replace: '',
    test: 'test/kv/snapshot.test.ts',
  },
  {
    name: 'copy-ends-within-entry',
    fault: 'reports a mirror as complete while an entry is partially applied',
    file: 'replica/store-view.ts',
    within: 'index',
    find: 'this.#stateMachine.isAtEntryBoundary ? this.#stateMachine.appliedIndex : null',
    replace: 'this.#stateMachine.appliedIndex',
  },
  {
    name: 'forgotten-change-known',
    fault: 'resumes from an entry whose first changes were overwritten',
    file: 'kv/items/recent-changes.ts',
    within: '#startBlock',
    find: 'this.#blockOf(this.#oldestBlockNumber).logIndexAt(0)',
    replace: 'this.#blockOf(this.#oldestBlockNumber).logIndexAt(0) - 1',
    test: 'test/kv/items/recent-changes.test.ts',
  },
  {
    name: 'copied-item-changes',
    fault: 'omits changes to items already sent while the mirror is incomplete',
    file: 'kv/items/mirror-cursor.ts',
    within: '#isMirrored',
    find: 'return this.#nextKey === null || this.#nextKey.compare(block, start, end) > 0;',
    replace: 'return this.#nextKey === null;',
    test,
  },
  {
    name: 'pending-change-ignored',
    fault: 'reports a mirror as complete while changed keys are still waiting to be written',
    file: 'kv/items/mirror-cursor.ts',
    within: 'step',
    find: '|| this.#pendingKeys.size > 0',
    replace: '',
    test,
  },
];

import type { Mutant } from './mutant.ts';

/** The copies of clients that follow items (`kv/items/copy.ts`): how one could differ from the store. */
const test = 'test/kv/items/copy.test.ts';

export const followerMutants: readonly Mutant[] = [
  {
    name: 'removal-without-trace',
    fault: 'does not tell copies that an item has expired, was deleted or was lost to a set that was refused',
    file: 'kv/items/store.ts',
    within: 'remove',
    find: 'this.changes.add(segment, at);',
    replace: '',
  },
  {
    name: 'flush-without-trace',
    fault: 'does not tell copies that the store was emptied',
    file: 'kv/items/store.ts',
    within: 'clear',
    find: 'this.changes.forget();',
    replace: '',
    test,
  },
  {
    name: 'changes-survive-snapshot',
    fault: 'takes the changes that it has seen for all, though it has installed a snapshot since',
    file: 'kv/state-machine.ts',
    within: 'adopt',
    find: 'changes.forget();',
    replace: '',
    test: 'test/kv/snapshot.test.ts',
  },
  {
    name: 'copy-ends-within-entry',
    fault: 'says that a copy is complete while an entry is applied in part',
    file: 'replica/store-view.ts',
    within: 'index',
    find: 'this.#stateMachine.isWhole ? this.#stateMachine.appliedIndex : null',
    replace: 'this.#stateMachine.appliedIndex',
  },
  {
    name: 'forgotten-change-known',
    fault: 'goes on from an entry whose first changes were overwritten',
    file: 'kv/items/recent-changes.ts',
    within: '#nextBlock',
    find: 'this.#blockOf(this.#oldest).entryAt(0)',
    replace: 'this.#blockOf(this.#oldest).entryAt(0) - 1',
    test: 'test/kv/items/recent-changes.test.ts',
  },
  {
    name: 'copied-item-changes',
    fault: 'does not tell of changes of items that were sent earlier, while the copy is not complete',
    file: 'kv/items/copy.ts',
    within: '#isCopied',
    find: 'return this.#next === null || this.#next.compare(block, start, end) > 0;',
    replace: 'return this.#next === null;',
    test,
  },
  {
    name: 'pending-change-ignored',
    fault: 'reports a mirror as complete while changed keys are still waiting to be written',
    file: 'kv/items/copy.ts',
    within: 'step',
    find: ' || this.#pending.size > 0',
    replace: '',
    test,
  },
];

import type { Mutant } from './mutant.ts';

/** Planted bugs that make a subscriber's mirror (`kv/items/mirror-cursor.ts`) differ from the store. */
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
    name: 'copy-ends-within-entry',
    fault: 'reports a mirror as complete while an entry is partially applied',
    file: 'replica/store-view.ts',
    within: 'index',
    find: 'this.#stateMachine.isAtEntryBoundary ? this.#stateMachine.appliedIndex : null',
    replace: 'this.#stateMachine.appliedIndex',
  },
  {
    name: 'shared-change-dropped',
    fault: 'forgets a change while another subscription of the connection has one to send',
    file: 'server/streams/shared-subscriptions.ts',
    within: 'onChanged',
    find: '!this.#isFinishing',
    replace: '!this.#isFinishing && !this.owesOutput',
  },
  {
    name: 'update-after-unfollow',
    fault: 'keeps sending the changes of a canceled subscription',
    file: 'server/streams/shared-subscriptions.ts',
    within: 'remove',
    find: 'subscriber.end();',
    replace: '',
  },
];

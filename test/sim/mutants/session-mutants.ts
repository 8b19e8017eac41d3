import type { Mutant } from './mutant.ts';

/** Bugs in client sessions (`kv/client-sessions/table.ts`) that could apply a write twice, or never. */
export const sessionMutants: readonly Mutant[] = [
  {
    name: 'copy-applied',
    fault: 'applies a duplicate write that arrives through a node that was frozen',
    file: 'kv/client-sessions/table.ts',
    within: 'admitWrite',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number <= session.last + 1) {',
  },
  {
    name: 'evicted-session-revived',
    fault: 'lets a client resume an evicted session as an empty one, which applies its resent writes again',
    file: 'kv/client-sessions/table.ts',
    within: '#open',
    find: 'this.#remove(this.#evictionOrder.idlestOfLargestOwner());',
    replace: `{
      const victim = this.#evictionOrder.idlestOfLargestOwner();
      this.#remove(victim);
      if (victim !== undefined) this.add({ ...victim, lastUsedMs: nowMs, last: 0, results: new ResultCache() });
    }`,
  },
  {
    name: 'eviction-order-outdated',
    fault: 'does not reorder a session that is used, so a node that has loaded a snapshot evicts another one',
    file: 'kv/client-sessions/table.ts',
    within: '#markUsed',
    find: 'this.#evictionOrder.update(session);',
    replace: '',
  },
];

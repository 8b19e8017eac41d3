import type { Mutant } from './mutant.ts';

/** Bugs in writes that must preserve the existing item when they are rejected, or its TTL when they succeed. */
export const keepMutants: readonly Mutant[] = [
  {
    name: 'rejected-put-removes',
    fault: 'removes the existing item when a put is rejected, as it does for a set',
    file: 'kv/classic-commands.ts',
    within: 'execute',
    find: 'op === Op.set &&',
    replace: '(op === Op.set || op === Op.put) &&',
    test: 'test/kv/model.test.ts',
  },
  {
    name: 'kept-ttl-rounded',
    fault: 'rounds a kept TTL up to whole seconds, so an item that is updated often never expires',
    file: 'kv/classic-commands.ts',
    within: '#prepareSet',
    find: 'keepsTtl ? item.expiresAtMs :',
    replace: 'keepsTtl ? this.nowMs + Math.ceil((item.expiresAtMs - this.nowMs) / 1000) * 1000 :',
    test: 'test/client/keep.test.ts',
  },
  {
    name: 'level-of-transaction-commands-ignored',
    fault: 'applies a transaction with a command whose level the cluster has not reached',
    file: 'kv/operations/batch-validation.ts',
    within: 'validateCommands',
    find: 'level = Math.max(level, validateCommands(',
    replace: 'level = Math.max(level, 0 * validateCommands(',
    test: 'test/kv/operations/batch.test.ts',
  },
];

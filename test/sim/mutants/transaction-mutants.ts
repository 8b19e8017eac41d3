import type { Mutant } from './mutant.ts';

/** Bugs that make a transaction take effect partially or twice, or expose its intermediate state. */
export const transactionMutants: readonly Mutant[] = [
  {
    name: 'writes-before-last-check',
    fault: 'performs the first command of a transaction although a later one is rejected',
    file: 'kv/transactions.ts',
    within: 'execute',
    find: 'const rejection = this.#validate(payload, start, end, limits);',
    replace: `const rejection = this.#validate(payload, start, end, limits);
      if (rejection !== null && rejection.position !== 1)
        this.#perform(payload, start, this.#command.read(payload, start), limits);`,
  },
  {
    name: 'transaction-copy-applied',
    fault: 'applies a transaction in a session again when a duplicate arrives',
    file: 'kv/command-executor.ts',
    within: 'execute',
    find: 'if (cached !== null) return this.#replayCachedResult(cached);',
    replace:
      "if (cached !== null && (op !== Op.transaction || !cached.code.endsWith('ommitted'))) return this.#replayCachedResult(cached);",
  },
  {
    name: 'transaction-with-several-uniques',
    fault: 'gives each item of a transaction its own CAS value, which later writes then reuse',
    file: 'kv/transactions.ts',
    within: '#perform',
    find: 'state.casCounter = casCounter;',
    replace: '',
  },
  {
    name: 'read-in-two-batches',
    fault: 'proposes the keys of a read in two batches, so a transaction can run between them',
    file: 'replica/writes/write-path.ts',
    within: 'propose',
    find: '&& this.#completions.at(-1) !== completion',
    replace: '',
    test: 'test/replica/writes/write-path.test.ts',
  },
  {
    name: 'room-for-each-only',
    fault: 'accepts a transaction whose commands fit into the store individually, but not together',
    file: 'kv/transactions.ts',
    within: '#validate',
    find: 'growthBytes += this.#classicCommands.preparedGrowthBytes;',
    replace: 'growthBytes = this.#classicCommands.preparedGrowthBytes;',
    test: 'test/kv/transactions.test.ts',
  },
];

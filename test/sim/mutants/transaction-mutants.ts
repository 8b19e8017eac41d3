import type { Mutant } from './mutant.ts';

/** Transactions: how a part of one could take effect or be seen, or one could take effect twice. */
export const transactionMutants: readonly Mutant[] = [
  {
    name: 'writes-before-last-check',
    fault: 'does the first command of a transaction though a later one is refused',
    file: 'kv/transactions.ts',
    within: 'execute',
    find: 'const rejection = this.#validate(payload, start, end, limits);',
    replace: `const rejection = this.#validate(payload, start, end, limits);
      if (rejection !== null && rejection.position !== 1)
        this.#perform(payload, start, this.#command.read(payload, start), limits);`,
  },
  {
    name: 'transaction-copy-applied',
    fault: 'applies a transaction of a session again when a copy of it comes',
    file: 'kv/command-executor.ts',
    within: 'execute',
    find: 'if (cached !== null) return this.#replayCachedResult(cached);',
    replace:
      "if (cached !== null && (op !== Op.transaction || !cached.code.endsWith('ommitted'))) return this.#replayCachedResult(cached);",
  },
  {
    name: 'transaction-with-several-uniques',
    fault: 'gives the items of a transaction uniques of their own, which others get again',
    file: 'kv/transactions.ts',
    within: '#perform',
    find: 'state.casCounter = casCounter;',
    replace: '',
  },
  {
    name: 'read-in-two-batches',
    fault: 'proposes the keys of a read in two batches, between which a transaction may come',
    file: 'replica/writes/write-path.ts',
    within: 'propose',
    find: '&& this.#completions.at(-1) !== completion',
    replace: '',
    test: 'test/replica/writes/write-path.test.ts',
  },
  {
    name: 'room-for-each-only',
    fault: 'begins a transaction whose commands have room one by one, but not together',
    file: 'kv/transactions.ts',
    within: '#validate',
    find: 'growthBytes += this.#classic.growthBytes;',
    replace: 'growthBytes = this.#classic.growthBytes;',
    test: 'test/kv/transactions.test.ts',
  },
];

import type { Mutant } from './mutant.ts';

/** Bugs that make a transaction take effect partially, twice, or despite a failed guard. */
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
    name: 'failed-guard-does-not-halt',
    fault: 'applies the writes that were pipelined after a failed guard',
    file: 'kv/command-executor.ts',
    within: 'execute',
    find: "isGuarded && code !== 'committed'",
    replace: 'false',
    applications: true,
  },
  {
    name: 'guard-ignores-value',
    fault: 'commits an update whose function saw another value',
    file: 'kv/guard.ts',
    within: 'checkGuard',
    find: 'digestOf(item.stableValue) === expected',
    replace: "expected !== ''",
    applications: true,
  },
];

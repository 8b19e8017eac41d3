import type { Mutant } from './mutant.ts';

/** Bugs in commands that are split into parts (docs/internals/design/raft.md, "Large commands are sent in parts"). */
const test = 'test/kv/commands-in-parts.test.ts';

export const partMutants: readonly Mutant[] = [
  {
    name: 'snapshot-without-parts',
    fault: 'loses the parts of an unfinished command in a snapshot',
    file: 'kv/snapshot-iterator.ts',
    within: 'constructor',
    find: 'this.#unfinishedCommands = state.sessions.unfinished();',
    replace: 'this.#unfinishedCommands = [];',
  },
  {
    name: 'parts-survive-session',
    fault: 'completes a command with a part from another session',
    file: 'kv/sessions.ts',
    within: 'register',
    find: 'unfinished: undefined',
    replace: 'unfinished: this.#sessionsByProposer.get(proposer)?.unfinished',
    test,
  },
  {
    name: 'part-out-of-place',
    fault: 'accepts a part that does not follow the parts received so far',
    file: 'kv/sessions.ts',
    within: 'addPart',
    find: ' || unfinished.length !== offset',
    replace: '',
    test,
  },
];

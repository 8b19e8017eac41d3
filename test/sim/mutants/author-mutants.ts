import type { Mutant } from './mutant.ts';

/** Bugs in recording authors, and in binding client sessions to them. */
export const authorMutants: readonly Mutant[] = [
  {
    name: 'author-first-of-batch',
    fault: 'attributes all commands of a batch to the user who sent the first one',
    file: 'kv/operations/command-list.ts',
    within: 'setAuthor',
    find: 'name === this.#author',
    replace: 'name === this.#author || this.#author !== null',
  },
  {
    name: 'author-not-repeated',
    fault: 'omits the author of a batch if the previous batch ended with the same one',
    file: 'kv/operations/command-list.ts',
    find: 'this.#author = null;',
    replace: '',
  },
  {
    name: 'author-lost-in-pause',
    fault: 'forgets the author when it pauses in the middle of a batch',
    file: 'kv/state-machine.ts',
    within: '#applyCommands',
    find: "return 'paused';",
    replace: "executor.endBatch(); return 'paused';",
  },
  {
    name: 'parts-without-author',
    fault: 'sends the parts of a large command without its author',
    file: 'server/sharing/command-splitter.ts',
    find: 'return this.#completion?.author ?? null;',
    replace: 'return null;',
  },
  {
    name: 'anyone-resumes',
    fault: "lets any user resume another user's session",
    file: 'kv/client-sessions/table.ts',
    within: 'execute',
    find: 'session === undefined || !mayUse(session, author)',
    replace: 'session === undefined',
  },
  {
    name: 'owner-matched-by-prefix',
    fault: "lets a user into the session of one whose name is a prefix of the user's own",
    file: 'kv/operations/author.ts',
    within: 'equals',
    find: 'byteString.length !== this.#end - this.#start',
    replace: 'byteString.length > this.#end - this.#start',
  },
  {
    name: 'snapshot-without-owners',
    fault: 'loses the owners of sessions when it loads a snapshot',
    file: 'kv/client-sessions/encoding.ts',
    within: 'decodeClientSessions',
    find: 'owner: owner.author',
    replace: "owner: ''",
  },
];

import type { Mutant } from './mutant.ts';

/** Bugs in the client library. */
export const clientMutants: readonly Mutant[] = [
  {
    name: 'read-repeated-after-later-write',
    fault: 'discards the valid reply of a read when the session is resumed, and repeats the read after a later write',
    file: 'client/nodes/handshake.ts',
    within: 'start',
    find: 'const needsProbe =',
    replace: 'this.#calls.discardSessionReads(); const needsProbe =',
    test: 'test/client/sessions.test.ts',
  },
  {
    name: 'write-repeated-in-new-session',
    fault: 'resends a write in a new session, although the old session may have applied it',
    file: 'client/nodes/handshake.ts',
    within: '#abandonSession',
    find: 'this.#calls.fail(call, reason);',
    replace: "call.endAttempt('lost');",
    test: 'test/client/sessions.test.ts',
  },
  {
    name: 'early-failover-resends-without-session',
    fault: 'resends a write that has no sequence number when a health check finds that its node has failed',
    file: 'client/nodes/failover.ts',
    within: '#handleNodeFailed',
    find: "this.#calls.recover(call, 'node-suspected', reason);",
    replace: "call.endAttempt('lost');",
    test: 'test/client/nodes/early-failover.test.ts',
  },
  {
    name: 'early-failover-renumbers-writes',
    fault: 'resends writes in a new session when a health check finds that their node has failed',
    file: 'client/nodes/failover.ts',
    within: '#handleNodeFailed',
    find: 'this.#dispatchAll();',
    replace: 'this.#window.reset(); this.#dispatchAll();',
  },
];

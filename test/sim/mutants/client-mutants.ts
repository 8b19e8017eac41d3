import type { Mutant } from './mutant.ts';

/** Bugs in the client library. */
export const clientMutants: readonly Mutant[] = [
  {
    name: 'read-repeated-after-later-write',
    fault: 'discards the valid reply of a read when the session is resumed, and repeats the read after a later write',
    file: 'client/nodes/failover.ts',
    within: '#startHandshake',
    find: 'const needsProbe =',
    replace: 'this.#discardReadAttempts(); const needsProbe =',
  },
  {
    name: 'write-repeated-in-new-session',
    fault: 'resends a repeatable write in a new session, although the old session may have applied it',
    file: 'client/nodes/failover.ts',
    within: '#replaceSession',
    find: 'if (this.#isInDoubt(call)) this.#failCall(call, reason);',
    replace: 'if (this.#isInDoubt(call)) this.#retryOrFail(call, reason);',
  },
  {
    name: 'early-failover-resends-without-session',
    fault: 'resends a write that has no sequence number when a health check finds that its node has failed',
    file: 'client/nodes/failover.ts',
    within: '#handleNodeFailed',
    find: 'call.epoch === READ_CONNECTION_EPOCH || call.number > 0',
    replace: 'call.epoch >= READ_CONNECTION_EPOCH',
    test: 'test/client/nodes/early-failover.test.ts',
  },
  {
    name: 'early-failover-renumbers-writes',
    fault: 'resends writes in a new session when a health check finds that their node has failed',
    file: 'client/nodes/failover.ts',
    within: '#handleNodeFailed',
    find: 'this.#dispatchAll();',
    replace: 'this.#sessionWindow.reset(); this.#dispatchAll();',
  },
];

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
  {
    name: 'session-refusal-outlasts-its-cause',
    fault: 'writes without a session for a second after one was refused, as 0.4.0 did',
    file: 'client/nodes/handshake.ts',
    within: 'handleSessionReply',
    find: 'defer(() => (channel.sessionRetryAtMs = 0));',
    replace: 'defer(() => {});',
    applications: true,
  },
  {
    name: 'drain-timer-outlives-connection',
    fault: 'starts the drain timeout of a connection that has already closed, which outlives close()',
    file: 'client/nodes/connection.ts',
    within: 'drain',
    find: 'this.#closeInfo !== null ||',
    replace: '',
    test: 'test/client/nodes/close.test.ts',
  },
];

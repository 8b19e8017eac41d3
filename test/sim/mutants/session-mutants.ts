import type { Mutant } from './mutant.ts';

/** Bugs in client sessions (`kv/client-sessions/table.ts`) that could apply a write twice, or never. */
const test = 'test/kv/client-sessions.test.ts';

export const sessionMutants: readonly Mutant[] = [
  {
    name: 'answer-forgotten',
    fault: 'drops the cached response of a write that its client may still resend',
    file: 'kv/client-sessions/table.ts',
    within: 'cacheResult',
    find: 'push(code, text)',
    replace: "push(text === '' ? code : undefined, text)",
    test,
  },
  {
    name: 'gap-accepted',
    fault: 'applies a write although its predecessor is still in flight',
    file: 'kv/client-sessions/table.ts',
    within: 'admitWrite',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number > session.last) {',
    test,
  },
  {
    name: 'copy-applied',
    fault: 'applies a duplicate write that arrives through a node that was frozen',
    file: 'kv/client-sessions/table.ts',
    within: 'admitWrite',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number <= session.last + 1) {',
  },
  {
    name: 'old-connection-writes',
    fault: 'accepts writes from a connection that its client has abandoned',
    file: 'kv/client-sessions/table.ts',
    within: 'admitWrite',
    find: 'if (epoch !== session.epoch) return SESSION_MOVED;',
    replace: '',
    test,
  },
  {
    name: 'given-up-write-applied',
    fault: 'applies a write after its client has abandoned it',
    file: 'kv/client-sessions/table.ts',
    within: 'execute',
    find: 'session.last = Math.max(last, next - 1);',
    replace: '',
    test,
  },
  {
    name: 'session-survives-restore',
    fault: 'keeps sessions across a restore, although the backup may lack their writes',
    file: 'kv/state-machine.ts',
    within: 'resetForNewCluster',
    find: 'this.#state.clientSessions = new ClientSessions();',
    replace: '',
    test,
  },
  {
    name: 'snapshot-without-client-sessions',
    fault: 'loses client sessions when it loads a snapshot',
    file: 'kv/snapshot.ts',
    within: 'finish',
    find: 'clientSessions, ...scalars',
    replace: 'clientSessions: new ClientSessions(), ...scalars',
    test,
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
  {
    name: 'eviction-fails-write',
    fault: 'reports an unknown outcome for a write whose only attempt found its session evicted',
    file: 'client/nodes/handshake.ts',
    within: '#abandonSession',
    find: 'if (call.isInDoubt) this.#calls.fail(call, reason);',
    replace: "{ call.endAttempt('lost'); this.#calls.fail(call, reason); }",
    test: 'test/client/sessions.test.ts',
  },
  {
    name: 'eviction-ignores-owners',
    fault: "lets one user's leak evict the sessions of other users",
    file: 'kv/client-sessions/table.ts',
    within: '#open',
    find: 'idlestOfLargestOwner()',
    replace: 'idlest()',
    test: 'test/kv/session-table.test.ts',
  },
  {
    name: 'snapshot-with-later-sessions',
    fault: 'writes a session to a snapshot with changes made after the snapshot began',
    file: 'kv/client-sessions/table.ts',
    within: '#markUsed',
    find: 'this.#view?.preserve(session);',
    replace: '',
    test: 'test/kv/session-table.test.ts',
  },
  {
    name: 'write-resent-without-session',
    fault: 'resends a write without a session, although its first attempt may still replace a newer value',
    file: 'client/nodes/retry-policy.ts',
    find: "call.changesData ? 'duplication' : 'reordering'",
    replace: "'reordering'",
    test: 'test/client/sessions.test.ts',
  },
];

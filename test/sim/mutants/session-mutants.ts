import type { Mutant } from './mutant.ts';

/** Bugs in client sessions (`kv/sessions.ts`) that could apply a write twice, or never. */
const test = 'test/kv/client-sessions.test.ts';

export const sessionMutants: readonly Mutant[] = [
  {
    name: 'answer-forgotten',
    fault: 'drops the cached response of a write that its client may still resend',
    file: 'kv/sessions.ts',
    within: 'cacheResult',
    find: 'if (session !== undefined)',
    replace: 'if (session !== undefined && session.last % 2 === 0)',
    test,
  },
  {
    name: 'gap-accepted',
    fault: 'applies a write although its predecessor is still in flight',
    file: 'kv/sessions.ts',
    within: 'admitWrite',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number > session.last) {',
    test,
  },
  {
    name: 'copy-applied',
    fault: 'applies a duplicate write that arrives through a node that was frozen',
    file: 'kv/sessions.ts',
    within: 'admitWrite',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number <= session.last + 1) {',
  },
  {
    name: 'old-connection-writes',
    fault: 'accepts writes from a connection that its client has abandoned',
    file: 'kv/sessions.ts',
    within: 'admitWrite',
    find: 'if (epoch !== session.epoch) return SESSION_MOVED;',
    replace: '',
    test,
  },
  {
    name: 'given-up-write-applied',
    fault: 'applies a write after its client has abandoned it',
    file: 'kv/sessions.ts',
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
    within: '#readSecondChunk',
    find: 'this.#clientSessions = decodeClientSessions(chunk, flush.end, level);',
    replace: 'this.#clientSessions = decodeClientSessions(chunk, chunk.length, level);',
    test,
  },
];

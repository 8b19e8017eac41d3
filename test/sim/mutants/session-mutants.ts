import type { Mutant } from './mutant.ts';

/** The sessions of clients (`kv/sessions.ts`, `client/nodes/failover.ts`): how a write of a client could take effect twice, or never. */
const test = 'test/kv/client-sessions.test.ts';

export const sessionMutants: readonly Mutant[] = [
  {
    name: 'answer-forgotten',
    fault: 'forgets the answer of a write while its client may ask for it again',
    file: 'kv/sessions.ts',
    within: 'remember',
    find: 'if (session !== undefined)',
    replace: 'if (session !== undefined && session.last % 2 === 0)',
    test,
  },
  {
    name: 'gap-accepted',
    fault: 'applies a write behind one that is still on its way',
    file: 'kv/sessions.ts',
    within: 'answerTo',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number > session.last) {',
    test,
  },
  {
    name: 'copy-applied',
    fault: 'applies a write again that comes through a node that was frozen',
    file: 'kv/sessions.ts',
    within: 'answerTo',
    find: 'if (number === session.last + 1) {',
    replace: 'if (number <= session.last + 1) {',
  },
  {
    name: 'old-connection-writes',
    fault: 'lets a connection write that its client has left',
    file: 'kv/sessions.ts',
    within: 'answerTo',
    find: 'if (way !== session.way) return SESSION_MOVED;',
    replace: '',
    test,
  },
  {
    name: 'given-up-write-applied',
    fault: 'applies a write later that its client has given up',
    file: 'kv/sessions.ts',
    within: 'execute',
    find: 'session.last = Math.max(last, next - 1);',
    replace: '',
    test,
  },
  {
    name: 'session-survives-restore',
    fault: 'goes on with sessions of the old history, whose writes the backup may lack',
    file: 'kv/state-machine.ts',
    within: 'beginHistory',
    find: 'this.#state.clients = new ClientSessions();',
    replace: '',
    test,
  },
  {
    name: 'snapshot-without-client-sessions',
    fault: 'loses the sessions of clients with a snapshot',
    file: 'kv/snapshot.ts',
    within: 'push',
    find: 'this.#clients = decodeClients(chunk, CHECKSUM_BYTES);',
    replace: 'this.#clients = decodeClients(chunk, chunk.length);',
    test,
  },
];

import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decodeClientSessions, encodeClientSessions } from '../../src/kv/client-sessions/encoding.ts';
import { ResultCache } from '../../src/kv/client-sessions/result-cache.ts';
import { ClientSessions } from '../../src/kv/client-sessions/table.ts';
import { emptyState } from '../../src/kv/machine-state.ts';
import { CurrentAuthor } from '../../src/kv/operations/author.ts';
import { Op, type SessionOp } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { limitSessions } from '../support/session-limit.ts';
import { drain, load } from './snapshot-harness.ts';

function authorOf(user: string): CurrentAuthor {
  const author = new CurrentAuthor();
  author.read(Buffer.from([Op.author, user.length, 0, 0, ...Buffer.from(user)]), 0);
  return author;
}

/** Changes a state's sessions directly, which is much faster than through the log. */
function newTable() {
  const state = { ...emptyState(), level: 7 };
  const execute = (op: SessionOp, id: number, user: string) =>
    state.clientSessions.execute(op, id, 1, ++state.casCounter, state.timeMs, authorOf(user), state.level);
  return {
    state,
    machine: new StateMachine(state),
    execute,
    open: (user = '') => Number(execute(Op.beginSession, 0, user).text),
    ids: () => [...state.clientSessions.values()].map(({ id }) => id),
    write(id: number, number: number) {
      if (state.clientSessions.admitWrite(id, id, number, state.timeMs, authorOf('')) === null)
        state.clientSessions.cacheResult(id, 'number', `${number}`);
    },
    reload(level: number) {
      const bytes = Buffer.concat(encodeClientSessions(state.clientSessions.beginView(), level, 1e9));
      state.clientSessions = new ClientSessions();
      decodeClientSessions(bytes, 0, level, state.clientSessions);
    },
  };
}

describe('the session table at level 7', () => {
  it('holds 32,768 sessions, and a leak evicts only those of its user', () => {
    const { open, ids } = newTable();
    const quiet = open('ann');
    const leaked = Array.from({ length: 33_000 }, () => open('bob'));
    const late = open('ann');
    expect(ids().join()).toBe([quiet, ...leaked.slice(-32_766), late].join());
  });

  it('evicts the longest-idle session of the user with the most, whenever it was loaded from a snapshot', () => {
    limitSessions(12);
    const step = fc.record({
      op: fc.constantFrom(Op.beginSession, Op.beginSession, Op.resumeSession, Op.resumeSession, Op.endSession),
      user: fc.constantFrom('', 'ann', 'ann', 'bob'),
      position: fc.nat(12),
      passMs: fc.nat(1),
      snapshotLevel: fc.nat(20),
    });
    const property = fc.property(fc.array(step, { minLength: 150, maxLength: 150 }), (steps) => {
      const { state, execute, ids, reload } = newTable();
      for (const { op, user, position, passMs, snapshotLevel } of steps) {
        state.timeMs += passMs;
        if (snapshotLevel === 6 || snapshotLevel === 7) reload(snapshotLevel);
        const before = [...state.clientSessions.values()];
        execute(op, before[position]?.id ?? 0, user);
        if (op !== Op.beginSession || before.length < 12) continue;
        const share = (name: string) => before.filter(({ owner }) => owner === name).length + Number(name === user);
        before.sort((a, b) => share(b.owner) - share(a.owner) || a.lastUsedMs - b.lastUsedMs || a.id - b.id);
        expect(before.filter(({ id }) => !ids().includes(id))).toEqual(before.slice(0, 1));
      }
    });
    fc.assert(property, { numRuns: 15 });
  });

  it('removes expired sessions instead of live ones', () => {
    limitSessions(3);
    const { state, open, ids } = newTable();
    open('ann');
    state.timeMs += 1;
    const live = [open('bob'), open('bob')];
    state.timeMs = 3_600_000;
    live.push(open('bob'));
    expect(ids()).toEqual(live);
  });

  function newBusyTable() {
    const table = newTable();
    const ids = Array.from({ length: 2500 }, () => table.open());
    for (const id of ids) table.write(id, 1);
    const change = () => {
      for (const id of ids) table.write(id, 2);
      table.execute(Op.resumeSession, 2499, 'ann');
      table.execute(Op.endSession, 2500, '');
      table.open();
    };
    return { machine: table.machine, hash: table.machine.hash(), change };
  }

  it('goes into a snapshot in small chunks, as it was when the snapshot began', () => {
    const { machine, hash, change } = newBusyTable();
    const snapshot = machine.beginSnapshot();
    const chunks: Buffer[] = [1, 2, 3].map(() => Buffer.from(snapshot.next(4000) ?? []));
    change();
    chunks.push(...drain(snapshot, 4000));
    expect(Math.max(...chunks.map(({ length }) => length))).toBeLessThan(4100);
    expect(load(chunks).hash()).toBe(hash);
    expect(() => load(chunks.slice(0, 4))).toThrow('should have 2500 client sessions');
    expect(() => load([...chunks.slice(0, 3), ...chunks.slice(2)])).toThrow('invalid client session');
  });

  it('is digested in slices, as it was when the digest began', () => {
    const { machine, hash, change } = newBusyTable();
    const digest = machine.beginDigest();
    let result = digest?.next();
    expect(result).toBeNull();
    change();
    while (result === null) result = digest?.next();
    expect(result).toBe(hash);
  });
});

describe('the cached results of a session', () => {
  it('are the last 256, unchanged', () => {
    const field = fc.constantFrom('', '0', '007', '7', 'W', 'Infinity', '-1.5', '3 notStored', '18446744073709551615');
    const texts = fc.sample(fc.array(field, { maxLength: 4 }), 1000).map((fields) => fields.join());
    const cache = new ResultCache();
    for (const text of texts) cache.push('number', text);
    const decoded = [cache.encoded, cache.unpack()].map((bytes) => ResultCache.decode(bytes, 0, 256));
    for (const each of [cache, cache.clone(), ...decoded])
      expect(Array.from({ length: 257 }, (_, i) => each?.get(256 - i)?.text)).toEqual([
        undefined,
        ...texts.slice(-256),
      ]);
  });

  it('take under 6 KB for a counter with a TTL', () => {
    const cache = new ResultCache();
    for (let n = 0; n < 1000; n++) cache.push('number', `${1e9 + n},,1800000000000,1800000000000`);
    expect(cache.encoded.buffer.byteLength).toBeLessThan(6000);
  });
});

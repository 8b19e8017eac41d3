import { describe, expect, it } from 'vitest';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { arithmetic, NOOP, numbers, packet, responsesOf, storage } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse, turn } from '../../support/text-client.ts';

/** A memory limit that is reached by the tenth small pending request. */
const TEN_REQUESTS_BYTES = 8500;

const get = (key: string, opcode: number = Opcode.get) => packet(opcode, { key });
const set = (key: string, value: string) => storage(Opcode.set, key, value);
const number = (value: bigint) => numbers(value);

/** Sends the packets on one connection and returns the responses. */
async function ask(port: number, ...packets: readonly string[]) {
  return responsesOf(await converse(port, packets.join('')));
}
const statusesOf = async (port: number, ...packets: readonly string[]) =>
  (await ask(port, ...packets)).map(({ status }) => status);

describe('a connection that begins with the byte 0x80', () => {
  it('gets the replies of the binary protocol, with opcode and opaque of their requests', async () => {
    const { port } = await serveStore();
    const extras = numbers(0xffff_ffff, 0);
    const replies = await ask(
      port,
      packet(Opcode.set, { key: 'a', value: 'x\r\n', extras, opaque: 0xffff_fffe }),
      packet(Opcode.getK, { key: 'a', opaque: 2 }),
      packet(Opcode.version, { opaque: 3 }),
    );
    const [stored] = replies;
    expect(stored).toMatchObject({ opcode: Opcode.set, status: 0, opaque: 0xffff_fffe, value: '' });
    expect(stored?.cas).toBeGreaterThan(0n);
    expect(replies.slice(1)).toEqual([
      {
        opcode: Opcode.getK,
        status: 0,
        opaque: 2,
        cas: stored?.cas,
        extras: numbers(0xffff_ffff),
        key: 'a',
        value: 'x\r\n',
      },
      { opcode: Opcode.version, status: 0, opaque: 3, cas: 0n, extras: '', key: '', value: '1.6.45' },
    ]);
  });

  it('shares its items with the text protocol', async () => {
    const { port } = await serveStore();
    await converse(port, 'set a 7 0 1\r\nx\r\n');
    expect(await ask(port, get('a'), set('b', 'y'))).toMatchObject([{ extras: numbers(7), value: 'x' }, { status: 0 }]);
    expect(await converse(port, 'get b\r\n')).toBe('VALUE b 0 1\r\ny\r\nEND\r\n');
  });

  it('gets only hits and errors from quiet requests', async () => {
    const { port } = await serveStore();
    const replies = await ask(
      port,
      storage(Opcode.setQ, 'a', '1'),
      storage(Opcode.addQ, 'a', '2'),
      storage(Opcode.replaceQ, 'b', '2'),
      packet(Opcode.appendQ, { key: 'a', value: '0' }),
      packet(Opcode.prependQ, { key: 'none', value: '0' }),
      arithmetic(Opcode.incrementQ, 'a', 5n),
      arithmetic(Opcode.decrementQ, 'none', 5n),
      get('none', Opcode.getQ),
      get('none', Opcode.getKQ),
      get('a', Opcode.getKQ),
      packet(Opcode.getAndTouchQ, { key: 'none', extras: numbers(0) }),
      packet(Opcode.deleteQ, { key: 'a' }),
      packet(Opcode.deleteQ, { key: 'a' }),
      packet(Opcode.flushQ),
      NOOP,
      packet(Opcode.quitQ),
      NOOP,
    );
    expect(replies.map(({ opcode, status, key, value }) => [opcode, status, key, value])).toEqual([
      [Opcode.addQ, 2, '', 'Data exists for key.'],
      [Opcode.replaceQ, 1, '', 'Not found'],
      [Opcode.prependQ, 5, '', 'Not stored.'],
      [Opcode.decrementQ, 1, '', 'Not found'],
      [Opcode.getKQ, 0, 'a', '15'],
      [Opcode.deleteQ, 1, '', 'Not found'],
      [Opcode.noop, 0, '', ''],
    ]);
  });

  it('changes an item only if the CAS value matches', async () => {
    const { port } = await serveStore();
    const [first] = await ask(port, set('a', '1'));
    const cas = first?.cas ?? 0n;
    const conditional = [
      storage(Opcode.set, 'a', '2', { cas: cas + 1n }),
      storage(Opcode.set, 'none', '2', { cas }),
      packet(Opcode.append, { key: 'a', value: '2', cas: cas + 1n }),
      packet(Opcode.increment, { key: 'a', extras: numbers(1n, 0n, 0), cas: cas + 1n }),
      packet(Opcode.delete, { key: 'a', cas: cas + 1n }),
    ];
    expect(await statusesOf(port, ...conditional)).toEqual([2, 1, 2, 2, 2]);
    const [appended] = await ask(port, packet(Opcode.append, { key: 'a', value: '2', cas }));
    expect(appended?.cas).toBeGreaterThan(cas);
    const [counted] = await ask(
      port,
      packet(Opcode.increment, { key: 'a', extras: numbers(1n, 0n, 0), cas: appended?.cas ?? 0n }),
    );
    expect(counted).toMatchObject({ status: 0, value: number(13n) });
    const [found] = await ask(port, get('a'));
    expect(found).toMatchObject({ value: '13', cas: counted?.cas });
    expect(await statusesOf(port, packet(Opcode.delete, { key: 'a', cas: found?.cas ?? 0n }), get('a'))).toEqual([
      0, 1,
    ]);
  });

  it('creates a counter with its initial value in one command, unless its expiration time is 0xffffffff', async () => {
    const replica = new FakeReplica();
    replica.proposals = [];
    const { port } = await serveStore({}, replica);
    const largest = 2n ** 64n - 1n;
    const replies = await ask(
      port,
      arithmetic(Opcode.increment, 'n', 5n, 1n),
      arithmetic(Opcode.increment, 'n', 5n, largest, 100),
      arithmetic(Opcode.increment, 'n', 5n, 1n, 100),
      arithmetic(Opcode.decrement, 'n', 5n),
      set('word', 'x'),
      arithmetic(Opcode.increment, 'word', 1n),
    );
    expect(replies.map(({ status, value }) => (status === 0 ? value : status))).toEqual([
      1,
      number(largest),
      number(4n),
      number(0n),
      '',
      6,
    ]);
    expect(replica.proposals).toHaveLength(6);
    expect(replica.machine.get('n')?.expiresAtMs).toBeLessThan(Number.POSITIVE_INFINITY);
  });

  it('touches items, with their value or without', async () => {
    const { port } = await serveStore();
    const extras = numbers(0);
    const replies = await ask(
      port,
      packet(Opcode.set, { key: 'a', extras: numbers(7, 100), value: 'x' }),
      packet(Opcode.touch, { key: 'a', extras }),
      packet(Opcode.getAndTouch, { key: 'a', extras }),
      packet(Opcode.getAndTouchK, { key: 'a', extras }),
      packet(Opcode.getAndTouchK, { key: 'none', extras }),
    );
    expect(replies.slice(1).map(({ status, extras, key, value }) => [status, extras, key, value])).toEqual([
      [0, numbers(7), '', ''],
      [0, numbers(7), '', 'x'],
      [0, numbers(7), 'a', 'x'],
      [1, '', 'none', ''],
    ]);
  });

  it('gets statistics as one packet each and an empty one', async () => {
    const { port } = await serveStore();
    const replies = await ask(port, packet(Opcode.stat), packet(Opcode.stat, { key: 'reset' }));
    const names = replies.map(({ key }) => key);
    expect(names).toContain('curr_items');
    expect(names.slice(-2)).toEqual(['', '']);
    expect(await statusesOf(port, packet(Opcode.stat, { key: 'nonsense' }))).toEqual([1]);
  });

  it('gets an error for an oversized item, which deletes the old one, and stays usable', async () => {
    const { port } = await serveStore({ itemBytesMax: 1000 });
    const requests = [set('a', 'x'), set('a', 'x'.repeat(5000)), get('a'), storage(Opcode.add, 'a', 'x'.repeat(5000))];
    expect(await statusesOf(port, ...requests, NOOP)).toEqual([0, 3, 1, 3, 0]);
  });

  it('is closed after a framing error', async () => {
    const { port } = await serveStore();
    expect(await statusesOf(port, NOOP, packet(0x70, { key: 'a', value: 'xyz' }), get(''), NOOP)).toEqual([0, 0x81, 4]);
    expect(await statusesOf(port, NOOP, 'get a\r\n', NOOP)).toEqual([0]);
    expect(await statusesOf(port, packet(Opcode.quit), NOOP)).toEqual([0]);
  });

  it('is told why a request has failed', async () => {
    const replica = new FakeReplica();
    replica.hold = true;
    const { port } = await serveStore({}, replica);
    const client = await newClient(port);
    client.send(get('a', Opcode.getQ) + storage(Opcode.setQ, 'a', 'x'));
    while (replica.pendingWrites < 2) await turn();
    replica.fail('timeout');
    client.end();
    expect(responsesOf(await client.rest())).toMatchObject([
      { opcode: Opcode.getQ, status: 0x86, value: 'no quorum' },
      { opcode: Opcode.setQ, status: 0x86, value: 'no quorum: outcome unknown' },
    ]);
  });

  it('has the same limit on pending requests as the text protocol', async () => {
    const replica = new FakeReplica();
    replica.hold = true;
    const { port } = await serveStore({ queuedBytesMax: TEN_REQUESTS_BYTES }, replica);
    const client = await newClient(port);
    client.send(arithmetic(Opcode.incrementQ, 'n', 1n, 1n, 0).repeat(1000) + get('n'));
    while (replica.pendingWrites < 10) await turn();
    await turn();
    expect(replica.pendingWrites).toBe(10);
    replica.release();
    client.end();
    expect(responsesOf(await client.rest())).toMatchObject([{ value: '1000' }]);
  });
});

describe('a login with SASL', () => {
  const credentials = () => createCredentials([{ user: 'ada', password: 'lovelace' }]);
  const logIn = (message: string, opcode: number = Opcode.saslAuth, key = 'PLAIN') =>
    packet(opcode, { key, value: message });

  it('admits with PLAIN and the right password, also in a second step', async () => {
    const { port } = await serveStore({}, new FakeReplica(), { credentials: credentials() });
    const questions = [packet(Opcode.version), packet(Opcode.saslList)];
    const replies = await ask(port, ...questions, logIn('\0ada\0lovelace'), set('a', 'x'));
    expect(replies.map(({ status, value }) => [status, value])).toEqual([
      [0, '1.6.45'],
      [0, 'PLAIN'],
      [0, 'Authenticated'],
      [0, ''],
    ]);
    expect(await statusesOf(port, logIn(''), logIn('ada\0ada\0lovelace', Opcode.saslStep), get('a'))).toEqual([
      0x21, 0, 0,
    ]);
  });

  it('rejects everything else, and disconnects on a request before the login', async () => {
    const { port, server } = await serveStore({}, new FakeReplica(), { credentials: credentials() });
    const wrong = [
      logIn('\0ada\0love'),
      logIn('\0ada lovelace\0'),
      logIn('eve\0ada\0lovelace'),
      logIn('ada\0lovelace'),
      logIn('\0ada\0lovelace', Opcode.saslAuth, 'CRAM-MD5'),
      logIn('\0ada\0lovelace', Opcode.saslAuth, 'X'.repeat(40)),
    ];
    expect(await statusesOf(port, ...wrong, get('a'), NOOP)).toEqual([0x20, 0x20, 0x20, 0x20, 0x20, 4, 0x20]);
    expect(server.counters).toMatchObject({ auth_cmds: 2, auth_errors: 2 });
  });

  it('holds no value for a client that is not logged in', async () => {
    const { port, server } = await serveStore({}, new FakeReplica(), { credentials: credentials() });
    const client = await newClient(port);
    client.send(set('a', 'x'.repeat(1_000_000)).slice(0, 24));
    expect(responsesOf(await client.rest())).toMatchObject([{ status: 0x20 }]);
    expect(server.heldBytes).toBeLessThan(2000);
  });

  it('is an unknown command if no login is required', async () => {
    const { port } = await serveStore();
    expect(await statusesOf(port, packet(Opcode.saslList), logIn('\0ada\0lovelace'), NOOP)).toEqual([0x81, 0x81, 0]);
  });
});

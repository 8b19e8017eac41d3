import { createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { openClientPort } from '../../../src/server/clients/client-port.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { packet, responsesOf, storage } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica, type FakeReplicaOptions } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { connectText, converse, turn } from '../../support/text-client.ts';

const set = (key: string, value: string) => `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;

async function until(satisfied: () => boolean): Promise<void> {
  while (!satisfied()) await turn();
}

function heldReplica(options?: FakeReplicaOptions): FakeReplica {
  const replica = new FakeReplica(options);
  replica.hold = true;
  return replica;
}

describe('a connection', () => {
  it('that is half-closed gets every reply before it is closed', async () => {
    const replica = heldReplica();
    const { port, server } = await serveStore({}, replica);
    const client = await newClient(port);
    client.end(`get a\r\n${set('a', 'x')}get a\r\nversion\r\nset a 0 0 5\r\nunfin`);
    await until(() => replica.pendingReads === 1);
    replica.release();
    expect(await client.rest()).toBe('END\r\nSTORED\r\nVALUE a 0 1\r\nx\r\nEND\r\nVERSION 1.6.45\r\n');
    await until(() => server.connections === 0);
  });

  it('that is half-closed gets its replies even if the replica applies backpressure', async () => {
    const replica = new FakeReplica();
    const { port } = await serveStore({}, replica);
    replica.setAccepting(false);
    const client = await newClient(port);
    client.end(`version\r\n${set('a', 'x')}get a\r\n`);
    expect(await client.reply('1.6.45\r\n')).toBe('VERSION 1.6.45\r\n');
    for (let i = 0; i < 5; i++) await turn();
    replica.setAccepting(true);
    expect(await client.rest()).toBe('STORED\r\nVALUE a 0 1\r\nx\r\nEND\r\n');
  });

  it('that sends quit gets the earlier replies, and nothing after quit is executed', async () => {
    const replica = heldReplica();
    replica.proposals = [];
    const { port, server } = await serveStore({}, replica);
    const client = await newClient(port);
    client.send(`${set('a', 'x')}quit\r\ndelete a\r\n`);
    await until(() => replica.pendingWrites === 1);
    client.send('delete a\r\n');
    replica.release();
    expect(await client.rest()).toBe('STORED\r\n');
    expect(replica.proposals).toEqual(['set a']);
    client.destroy();
    await until(() => server.connections === 0);
  });

  it('is released as soon as both sides have closed it', async () => {
    const { clock } = createManualClock();
    const { port, server } = await serveStore({}, new FakeReplica({ clock }), { clock });
    const client = await newClient(port);
    client.end('quit\r\n');
    await client.rest();
    await until(() => server.connections === 0);
  });

  it('that the node has half-closed is destroyed even if the client never closes it', async () => {
    const { port, server } = await serveStore({ lingerMsMax: 20 });
    const client = await newClient(port);
    client.send('quit\r\n');
    await client.rest();
    expect(client.socket.writable).toBe(true);
    await until(() => server.connections === 0);
  });

  it('that starts with the text protocol never switches to the binary one', async () => {
    const { port } = await serveStore();
    expect(await converse(port, 'version\r\n\x80\r\nversion\r\n')).toBe(
      'VERSION 1.6.45\r\nERROR\r\nVERSION 1.6.45\r\n',
    );
  });

  it('that is reset with requests in flight is released', async () => {
    const replica = heldReplica();
    const { port, server } = await serveStore({}, replica);
    const clients = await Promise.all(Array.from({ length: 20 }, () => connectText(port)));
    for (const client of clients) client.send(`${set('a', 'x')}get a\r\nset b 0 0 100\r\nunfin`);
    await until(() => replica.pendingWrites === 20);
    for (const client of clients) client.socket.resetAndDestroy();
    await until(() => server.connections === 0);
    replica.release();
    expect(await converse(port, 'get a\r\n')).toBe('VALUE a 0 1\r\nx\r\nEND\r\n');
  });
});

/** At this level, a write after a pending read waits in the connection's input buffer. */
const TAKES_TURNS = { level: FIRST_LEVEL };
/** The reply to a request that arrives during shutdown. */
const REFUSED = 'SERVER_ERROR node is stopping\r\n';
const NOTICE = 'SERVER_ERROR node has stopped\r\n';

/** For tests whose clients close their connections, and must get every reply before that. */
const PATIENT_LINGER = { lingerMsMax: 60_000 };

describe('stop', () => {
  it('executes received requests, rejects later ones, and accepts no new clients', async () => {
    const replica = heldReplica(TAKES_TURNS);
    replica.proposals = [];
    const { port, server } = await serveStore({}, replica);
    const [idle, busy, binary] = [await newClient(port), await newClient(port), await newClient(port)];
    busy.send(`get a\r\n${set('a', 'x')}get a\r\n`);
    binary.send(storage(Opcode.set, 'b', 'x'));
    await until(() => replica.pendingReads === 1 && replica.pendingWrites === 1);
    const stopping = server.stop();
    expect(await idle.rest()).toBe('');
    await expect(connectText(port)).rejects.toThrow('ECONNREFUSED');
    busy.send(`incr a 1\r\nincr a 1 noreply\r\nms a 1\r\ny\r\nmg a v\r\nversion\r\n`);
    binary.send(packet(Opcode.get, { key: 'b', opaque: 7 }) + packet(Opcode.deleteQ, { key: 'b', opaque: 8 }));
    replica.release();
    expect(await busy.rest()).toBe(`END\r\nSTORED\r\nVALUE a 0 1\r\nx\r\nEND\r\n${REFUSED.repeat(4)}`);
    const refused = { status: 0x86, value: 'node is stopping' };
    expect(responsesOf(await binary.rest())).toMatchObject([
      { opcode: Opcode.set, status: 0 },
      { opcode: Opcode.get, opaque: 7, ...refused },
      { opcode: Opcode.deleteQ, opaque: 8, ...refused },
    ]);
    for (const client of [idle, busy, binary]) client.destroy();
    await stopping;
    expect(server.connections).toBe(0);
    expect(replica.proposals).toEqual(['set b', 'set a']);
  });

  it('sends the shutdown notice in place of the first unexecuted request', async () => {
    const replica = heldReplica();
    replica.proposals = [];
    const { port, server } = await serveStore({}, replica);
    const [idle, busy] = [await newClient(port), await newClient(port)];
    for (const client of [idle, busy]) {
      client.send('mn notice\r\n');
      expect(await client.reply('\r\n')).toBe('MN 01234567\r\n');
    }
    // This client does not opt in to the shutdown notice. It only sends a request that gets an immediate reply.
    const other = await newClient(port);
    other.send('stats detail off\r\n');
    await other.reply('OK\r\n');
    busy.send(set('a', 'x'));
    await until(() => replica.pendingWrites === 1);
    const stopping = server.stop();
    busy.send('incr a 1\r\nincr a 1\r\n');
    expect(await idle.rest()).toBe(NOTICE);
    replica.release();
    expect(await busy.rest()).toBe(`STORED\r\n${NOTICE}`);
    expect(await other.rest()).toBe('');
    for (const client of [idle, busy, other]) client.destroy();
    await stopping;
    expect(replica.proposals).toEqual(['set a']);
  });

  it('fails requests that exceed the drain timeout, and reports their outcome as far as it is known', async () => {
    const replica = heldReplica(TAKES_TURNS);
    const { port, server } = await serveStore({ ...PATIENT_LINGER, drainMsMax: 50 }, replica);
    const [writer, reader] = [await newClient(port), await newClient(port)];
    writer.send(`${set('a', 'x')}get a\r\n`);
    reader.send(`get a\r\n${set('b', 'x')}`);
    await until(() => replica.pendingWrites === 1 && replica.pendingReads === 2);
    const stopping = server.stop(() => replica.fail('stopping'));
    expect(await writer.rest()).toBe(`SERVER_ERROR node is stopping: outcome unknown\r\n${REFUSED}`);
    expect(await reader.rest()).toBe(REFUSED.repeat(2));
    for (const client of [writer, reader]) client.destroy();
    await stopping;
  });

  it('rejects requests that were waiting for the replica', async () => {
    const replica = new FakeReplica();
    const { port, server } = await serveStore(PATIENT_LINGER, replica);
    replica.setAccepting(false);
    const client = await newClient(port);
    client.send(`version\r\n${set('a', 'x')}get a\r\n`);
    await client.reply('1.6.45\r\n');
    const stopping = server.stop(() => {}, true);
    expect(await client.rest()).toBe(REFUSED.repeat(2));
    client.destroy();
    await stopping;
  });

  it('finishes within its timeouts, even if a client or the replica hangs', async () => {
    const replica = heldReplica();
    const { port, server } = await serveStore({ drainMsMax: 50 }, replica);
    const client = await newClient(port);
    client.send(set('a', 'x'));
    await until(() => replica.pendingWrites === 1);
    await server.stop();
    expect(server.connections).toBe(0);
    expect(await client.rest()).toBe('');
    replica.release();
    await turn();
  });

  it('may be called twice', async () => {
    const { server } = await serveStore();
    await Promise.all([server.stop(), server.stop()]);
    await server.stop();
  });
});

describe('a port whose node is leaving the cluster', () => {
  it('drains open and new connections until it may serve again', async () => {
    const { clock, settle } = createManualClock();
    const { port, server } = await serveStore({}, new FakeReplica(), { clock });
    const before = await newClient(port);
    before.send(set('a', 'x'));
    await before.reply('STORED\r\n');
    server.leave(true);
    before.send('get a\r\n');
    expect(await settle(before.rest(), DEFAULT_CLIENT_LIMITS.shutdownGraceMs)).toBe(REFUSED);
    expect(await converse(port, 'mn notice\r\n')).toBe(REFUSED);
    server.leave(false);
    expect(await converse(port, 'get a\r\n')).toBe('VALUE a 0 1\r\nx\r\nEND\r\n');
  });
});

describe('openClientPort', () => {
  it('reports which port is in use and what to do', async () => {
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
    const address = other.address();
    const port = typeof address === 'object' && address !== null ? address.port : 0;
    const opening = openClientPort({
      host: '127.0.0.1',
      port,
      clock: systemClock,
      logger: silentLogger,
      replica: new FakeReplica(),
      version: '1.0.0',
      storeBytesMax: 1,
    });
    await expect(opening).rejects.toMatchObject({
      code: 'PORT_UNAVAILABLE',
      message: expect.stringContaining(`${port}`),
    });
    await new Promise((resolve) => other.close(resolve));
  });
});

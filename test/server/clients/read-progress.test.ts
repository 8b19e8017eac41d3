import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { newAuthority } from '../../support/certificates.ts';
import { newClient } from '../../support/client-port.ts';
import { TextClient, turn } from '../../support/text-client.ts';
import { PATIENCE, rawPut, serve } from './request-id-store.ts';

const WAITER = rawPut('/items/lock?waitMs=3600000', 'If-None-Match: *\r\n');
const COPY = rawPut('/items/a?requestId=copy');
const MIB = 2 ** 20;
const FILLER = rawPut('/items/filler', `Padding: ${'x'.repeat(4000)}\r\n`);
const FILLERS_PER_MIB = 256;
const fillers = (bytes: number) => FILLER.repeat((bytes / MIB) * FILLERS_PER_MIB);

describe.each(['TCP', 'TLS'])('over %s, a write with a request ID', (transport) => {
  /** `send` goes to another node than `client`. */
  async function connectToStore(limits = {}) {
    const { send, pass, addNode } = await serve();
    const identity = transport === 'TLS' ? await (await newAuthority()).node(1) : null;
    const tls = identity && ({ identity, clientCertificates: 'none' } as const);
    const { server, port, hasWaiters } = await addNode({
      tls,
      limits: { shutdownGraceMs: 0, loginMsMax: Infinity, ...limits },
    });
    const client = identity
      ? new TextClient(connect({ host: '127.0.0.1', port, ca: identity.ca }))
      : await newClient(port);
    onTestFinished(() => client.destroy());
    if (identity) await once(client.socket, 'secureConnect');
    await send('PUT /items/lock?requestId=holder', { body: 'held' });
    /** Lets the nodes poll their sockets meanwhile. */
    const run = async (seconds: number) => {
      for (let i = 0; i < seconds; i++) {
        pass(1);
        await turn();
      }
    };
    return {
      ...{ send, server, client, hasWaiters, run },
      async deliver(text: string) {
        const bytesRead = server.counters.bytes_read + text.length;
        client.send(text);
        await expect.poll(() => server.counters.bytes_read, PATIENCE).toBe(bytesRead);
      },
      /** A sweep stops at an empty socket, so the size of the kernel's buffers decides how many epochs this takes. */
      async runUntilHolding(bytes: number) {
        const runEpoch = async () => {
          // Epochs pass only while there are records.
          await send(`PUT /items/filler?requestId=${randomUUID()}`);
          await run(20);
          return server.heldBytes;
        };
        // The interval leaves TCP time to retransmit, long before the waiter's hour is over.
        await expect.poll(runEpoch, { ...PATIENCE, interval: 100 }).toBeGreaterThan(bytes);
      },
      async outliveOtherCopy() {
        await send('PUT /items/a?requestId=copy', { body: 'v' });
        await send('DELETE /items/a');
        await run(720);
      },
      async statuses(count: number) {
        const received = () => client.received.match(/(?<=HTTP\/1.1 )\d+/g) ?? [];
        await expect.poll(() => received().length, PATIENCE).toBe(count);
        return received().map(Number);
      },
    };
  }

  it.each([1, 40, -1])(
    'is late if its bytes up to %i have outlived its record, but the next write is not',
    async (at) => {
      const { send, deliver, outliveOtherCopy, statuses } = await connectToStore();
      await deliver(COPY.slice(0, at));
      await outliveOtherCopy();
      await deliver(COPY.slice(at) + rawPut('/items/b?requestId=next'));
      expect([await statuses(2), (await send('GET /items/a')).status]).toEqual([[503, 204], 404]);
    },
  );

  it('may take minutes to send its body', async () => {
    const { deliver, run, statuses } = await connectToStore();
    await deliver(COPY.slice(0, -1));
    await run(300);
    await deliver(COPY.slice(-1));
    expect(await statuses(1)).toEqual([204]);
  });

  it('is not as old as an empty line after the previous request', async () => {
    const { deliver, run, statuses } = await connectToStore();
    await deliver(`${rawPut('/items/b')}\r\n`);
    await run(300);
    await deliver(COPY);
    expect(await statuses(2)).toEqual([204, 204]);
  });

  it('is not as old as the requests before it in a paused socket, and is answered after a half-close', async () => {
    const { send, client, server, hasWaiters, run, runUntilHolding, statuses } = await connectToStore();
    client.send(WAITER + fillers(4 * MIB));
    await hasWaiters(1);
    await runUntilHolding(3 * MIB);
    await run(300);
    client.end(COPY);
    await run(10);
    await send('DELETE /items/lock');
    expect(new Set(await statuses(1026))).toEqual(new Set([204]));
    await expect.poll(() => server.heldBytes, PATIENCE).toBe(0);
  });

  it.each([
    ['in what the node has read ahead', 128 * MIB, 4.5 * MIB],
    ['in a socket that the node has no memory to empty', 4 * MIB, MIB],
  ])('is late if it has outlived its record %s', async (_, heldBytesMax, readAheadBytes) => {
    const { send, client, server, hasWaiters, runUntilHolding, outliveOtherCopy, statuses } = await connectToStore({
      heldBytesMax,
    });
    // The last fillers let the test tell from the held bytes that the node has read past the copy.
    client.send(WAITER + fillers(4 * MIB) + COPY + fillers(MIB));
    await hasWaiters(1);
    await runUntilHolding(readAheadBytes);
    await outliveOtherCopy();
    expect(server.heldBytes).toBeLessThan(heldBytesMax / 2);
    await send('DELETE /items/lock');
    const copyIndex = 1 + 4 * FILLERS_PER_MIB;
    const received = await statuses(copyIndex + 1 + FILLERS_PER_MIB);
    expect([received[copyIndex], (await send('GET /items/a')).status]).toEqual([503, 404]);
  });

  it('is served behind more bytes than a socket holds, even if the socket is never empty', async () => {
    const { send, client, hasWaiters, run, statuses } = await connectToStore({
      heldBytesMax: 4 * MIB,
      socketBufferBytesMax: 2 * MIB,
    });
    client.send(WAITER + fillers(4 * MIB) + COPY);
    await hasWaiters(1);
    await run(300);
    await send('DELETE /items/lock');
    expect((await statuses(1026)).at(-1)).toBe(204);
  });
});

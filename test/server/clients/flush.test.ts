import { describe, expect, it, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { Opcode } from '../../../src/memcached/binary-packets.ts';
import { packet, responsesOf } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { converse } from '../../support/text-client.ts';

const client = expect.stringMatching(/^127\.0\.0\.1:\d+$/);
const ORDER = 'VALUE order 0 1\r\nx\r\nEND\r\n';
const NOT_ALLOWED = 'CLIENT_ERROR flush_all not allowed\r\n';

async function serveOrder(options: { flushEnabled?: boolean }) {
  const warn = vi.fn();
  const { port } = await serveStore({}, undefined, { ...options, logger: { ...silentLogger, warn } });
  await converse(port, 'set order 0 0 1\r\nx\r\n');
  return { port, warn };
}

describe('flush_all', () => {
  it("logs a warning with the client's address each time, in both protocols", async () => {
    const { port, warn } = await serveOrder({});
    expect(await converse(port, 'flush_all 60\r\nflush_all noreply\r\nget order\r\n')).toBe('OK\r\nEND\r\n');
    await converse(port, packet(Opcode.flushQ));
    const message = 'a client sent flush_all, which deletes all items';
    expect(warn.mock.calls).toEqual(
      [60, 0, 0].map((delaySeconds) => [{ audit: 'flush', client, delaySeconds }, message]),
    );
  });

  it("is rejected with memcached's replies while it is disabled, and deletes nothing", async () => {
    const { port, warn } = await serveOrder({ flushEnabled: false });
    const replies = await converse(port, 'get order\r\nflush_all\r\nflush_all noreply\r\nflush_all 1\r\n');
    expect(replies).toBe(ORDER + NOT_ALLOWED.repeat(2));
    const responses = responsesOf(await converse(port, packet(Opcode.flush) + packet(Opcode.flushQ)));
    expect(responses.map(({ status }) => status)).toEqual([0x20, 0x20]);
    expect(await converse(port, 'get order\r\n')).toBe(ORDER);
    expect(await converse(port, 'stats settings\r\n')).toContain('STAT flush_enabled no\r\n');
    expect(warn.mock.calls).toEqual([[expect.objectContaining({ client }), expect.stringContaining('flushEnabled')]]);
  });

  it('consumes no session sequence number while it is disabled', async () => {
    const { port } = await serveOrder({ flushEnabled: false });
    const session = await newClient(port);
    session.send('session\r\n');
    await session.reply('\r\n');
    session.send('1 flush_all\r\n1 delete order\r\n');
    expect(await session.reply('DELETED\r\n')).toBe(`${NOT_ALLOWED}DELETED\r\n`);
  });
});

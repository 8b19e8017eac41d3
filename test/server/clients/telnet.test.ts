import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';

/** IAC IP and IAC DO TIMING-MARK. */
const CTRL_C = '\xff\xf4\xff\xfd\x06';

describe('Ctrl-C in telnet', () => {
  /** Types each text once the node has received the one before. */
  async function type(...texts: string[]) {
    const { port } = await serveStore();
    const [client, other] = [await newClient(port), await newClient(port)];
    for (const text of texts) {
      client.send(text);
      for (const _ of [1, 2]) {
        other.send('mn\r\n');
        await other.reply('MN\r\n');
      }
    }
    return client;
  }

  it.each([
    ['between commands', ['get a\r\n', CTRL_C]],
    ['during a watch', ['watch\r\n', CTRL_C]],
    ['twice, while the node waits for a value', ['set a 0 0 100\r\n', CTRL_C, CTRL_C]],
  ])('closes the connection if pressed %s', async (_, texts) => {
    const client = await type(...texts);
    await expect.poll(() => client.closed || client.socket.readableEnded, { timeout: 60_000 }).toBe(true);
  });

  it('is not confused with a value of the same bytes', async () => {
    const client = await type('set a 0 0 5\r\n', CTRL_C, '\r\nget a\r\n');
    expect(await client.reply('END\r\n')).toBe(`STORED\r\nVALUE a 0 5\r\n${CTRL_C}\r\nEND\r\n`);
  });
});

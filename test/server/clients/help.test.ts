import { describe, expect, it } from 'vitest';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse } from '../../support/text-client.ts';

const serveWithLogin = () =>
  serveStore({}, new FakeReplica(), { credentials: createCredentials([{ user: 'ada', password: 'secret' }]) });
const exampleIn = (help: string) => /Example:\r\n((?: {2}.*\r\n)+)/.exec(help)?.[1]?.replace(/^ +/gm, '') ?? '';

describe('help', () => {
  it('fits a terminal, before and after a login', async () => {
    for (const { port } of [await serveStore(), await serveWithLogin()]) {
      expect(await converse(port, 'help\n')).toMatch(/^([ -~]{1,79}\r\n){1,22}END\r\n$/);
    }
  });

  it('has an example that works', async () => {
    const { port } = await serveStore();
    const example = exampleIn(await converse(port, 'help set\r\n'));
    expect(await converse(port, example)).toBe('STORED\r\nVALUE greeting 0 5\r\nhello\r\nEND\r\n');
  });

  it('shows the syntax that each command accepts', async () => {
    const { port } = await serveStore();
    const usages = (await converse(port, 'help\r\n')).match(/(?<=^ {2})\w+( <\w+>)+/gm) ?? [];
    expect(usages.length).toBeGreaterThan(4);
    for (const usage of usages) {
      const request = `${usage.replace(/<\w+>/g, '1')}\r\n${usage.includes('<bytes>') ? '1\r\n' : ''}`;
      expect(await converse(port, request), usage).toMatch(/^(?!.*ERROR).+$/s);
    }
  });

  it('shows how to log in, without admitting the client', async () => {
    const { port } = await serveWithLogin();
    const replies = await converse(port, 'help\r\nget a\r\n');
    expect(replies).toMatch(/END\r\nCLIENT_ERROR unauthenticated\r\n$/);
    expect(await converse(port, `help\r\n${exampleIn(replies)}help\r\n`)).toMatch(/END\r\nSTORED\r\n.*gets <key>/s);
  });

  it('fails a transaction with a single reply line', async () => {
    const { port } = await serveStore();
    expect(await converse(port, 'begin\r\nhelp\r\ncommit\r\n')).toBe(
      'OK\r\nNOT_COMMITTED 1 CLIENT_ERROR this command can not be in a transaction\r\n',
    );
  });

  it('closes the connection if it is the method of an HTTP request', async () => {
    for (const { port } of [await serveStore(), await serveWithLogin()]) {
      expect(await converse(port, 'help / HTTP/1.1\r\n\r\nversion\r\n')).toBe('');
    }
  });
});

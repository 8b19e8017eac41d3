import { expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';
import { basicAuth, credentialsOf, textLogin } from '../../support/users.ts';

const ALL = { write: [''], flush: true };
const ENDED = 'SERVER_ERROR session ended: nothing was changed';

async function serve(replica = new FakeReplica()) {
  const credentials = credentialsOf({ ann: ALL, bob: ALL, anonymous: ALL });
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
  const limits = { largeCommandBytes: 100, partBytesMax: 40 };
  const { port, server } = await serveStore(limits, replica, { credentials, http });
  return { replica, port, httpPort: server.httpPort ?? 0 };
}

/** Returns a function that sends a request on one connection, and resolves to its one-line reply. */
async function connect(port: number, user: string | null) {
  const client = await newClient(port);
  const request = async (text: string) => {
    client.send(`${text}\r\n`);
    return (await client.reply('\r\n')).trimEnd();
  };
  if (user !== null) expect(await request(textLogin(user).trimEnd())).toBe('STORED');
  return request;
}

const idIn = (reply: string) => reply.split(' ')[1] ?? '';

it('every kind of write has its user as its author', async () => {
  const { replica, port, httpPort } = await serve();
  const seen: string[] = [];
  replica.machine.beforeCommand = (command, payload) => seen.push(`${command.key(payload)}:${command.author.name}`);
  const [ann, bob, anonymous] = [await connect(port, 'ann'), await connect(port, 'bob'), await connect(port, null)];
  await ann('delete classic');
  await bob('ms meta 1 c\r\nx');
  await anonymous('incr open 1');
  await ann(`set large 0 0 300\r\n${'x'.repeat(300)}`);
  await bob('gat 0 fetched');
  await ann('session');
  await ann('1 delete numbered');
  await bob('begin');
  await bob('incr inner 1\r\ncommit');
  await ask(httpPort, 'DELETE /items/http', { headers: basicAuth('ann') });
  await bob('flush_all 60');
  expect(seen.join(' ')).toBe(
    'classic:ann meta:bob open:anonymous large:ann fetched:bob numbered:ann :bob http:ann :bob',
  );
  expect(replica.machine.flushAuthor).toBe('bob');
});

it('a session can be resumed by its user and by nobody else', async () => {
  const { port } = await serve();
  const ann = await connect(port, 'ann');
  const id = idIn(await ann('session'));
  for (const user of ['bob', null]) expect(await (await connect(port, user))(`session ${id} 9`)).toBe(ENDED);
  expect(await ann('1 incr n 1')).toBe('NOT_FOUND');
  expect(await (await connect(port, 'ann'))(`session ${id} 2`)).toBe(`OK ${id} 1`);
});

it('a session of an anonymous client continues on a node that has no logins yet', async () => {
  const { replica, port } = await serve();
  const id = idIn(await (await connect(port, null))('session'));
  const open = await serveStore({}, replica);
  expect(await (await connect(open.port, null))(`session ${id} 1`)).toBe(`OK ${id} 0`);
});

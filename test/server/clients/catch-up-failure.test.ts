import { expect, it } from 'vitest';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { turn } from '../../support/text-client.ts';

async function timeOut(command: string, replica: FakeReplica) {
  const { port, server } = await serveStore({}, replica);
  const client = await newClient(port);
  replica.hold = true;
  client.send(`${command}\r\n`);
  while (replica.pendingReads + replica.pendingWrites === 0) await turn();
  replica.fail('timeout');
  const reply = await client.reply('\r\n');
  const { failed_reads, failed_writes } = server.counters;
  return { reply, failedReads: failed_reads.timeout, failedWrites: failed_writes.timeout };
}

it('reports a `session` that was never proposed as a failed read', async () => {
  expect(await timeOut('session', new FakeReplica({ level: FIRST_LEVEL }))).toEqual({
    reply: 'SERVER_ERROR no quorum\r\n',
    failedReads: 1,
    failedWrites: 0,
  });
});

it('reports a `session` that was proposed as a write with an unknown outcome', async () => {
  expect(await timeOut('session', new FakeReplica())).toEqual({
    reply: 'SERVER_ERROR no quorum: outcome unknown\r\n',
    failedReads: 0,
    failedWrites: 1,
  });
});

import { expect, it, vi } from 'vitest';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { turn } from '../../support/text-client.ts';

const { lingerMsMax } = DEFAULT_CLIENT_LIMITS;
const PERIODS_MAX = 5;
const WAIT = { timeout: 60_000, interval: 2 };

/** Starts an upload that is rejected after its headers, at a port whose clock the test advances. */
async function startRejectedUpload() {
  const { clock, advance, scheduled } = createManualClock();
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [] };
  const limits = { lingerMsMax, lingerTotalMsMax: PERIODS_MAX * lingerMsMax };
  const { server } = await serveStore(limits, new FakeReplica(), { clock, http });
  const client = await newClient(server.httpPort ?? 0);
  client.send('PUT /items/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n');
  expect(await client.rest()).toMatch(/^HTTP\/1.1 413/);
  await vi.waitUntil(() => scheduled.includes(lingerMsMax), WAIT);
  const sendForOnePeriod = async () => {
    const before = server.counters.bytes_read;
    client.send('x');
    await vi.waitUntil(() => server.counters.bytes_read > before, WAIT);
    advance(lingerMsMax);
    await turn();
    await turn();
  };
  return { server, advance, sendForOnePeriod };
}

it('keeps a rejected connection open while the client still sends, and closes it when the client stops', async () => {
  const { server, advance, sendForOnePeriod } = await startRejectedUpload();
  for (let period = 0; period < 2; period++) {
    await sendForOnePeriod();
    expect(server.connections).toBe(1);
  }
  advance(lingerMsMax);
  await vi.waitUntil(() => server.connections === 0, WAIT);
});

it('closes a rejected connection whose client never stops sending', async () => {
  const { server, sendForOnePeriod } = await startRejectedUpload();
  for (let period = 0; period < PERIODS_MAX; period++) {
    expect(server.connections).toBe(1);
    await sendForOnePeriod();
  }
  await vi.waitUntil(() => server.connections === 0, WAIT);
});

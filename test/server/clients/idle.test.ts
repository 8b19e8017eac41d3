import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { platformHas } from '../../support/platform.ts';
import { probesAt } from '../../support/tcp-probes.ts';
import { converse, turn } from '../../support/text-client.ts';

const IDLE_MS = 1000;

async function serveImpatient(replica = new FakeReplica(), limits = {}) {
  const time = createManualClock();
  const store = await serveStore({ connectionIdleMsMax: IDLE_MS, ...limits }, replica, { clock: time.clock });
  /** Advances the clock by a quarter of the timeout at a time, which is how often the port checks. */
  const pass = (ms: number) => {
    for (let passed = 0; passed < ms; passed += IDLE_MS / 4) time.advance(IDLE_MS / 4);
  };
  return { ...store, pass };
}

describe('a client port', () => {
  it.runIf(platformHas('/proc'))('enables TCP keepalive', async () => {
    const { port, server } = await serveStore();
    await newClient(port);
    while (server.connections === 0) await turn();
    expect(await probesAt(port, 'server')).toEqual([true]);
  });
});

describe('a client port with an idle timeout', () => {
  it('closes a connection only after the idle timeout', async () => {
    const { port, pass } = await serveImpatient();
    const client = await newClient(port);
    client.send('version\r\n');
    await client.reply('\r\n');
    pass(IDLE_MS);
    client.send('version\r\n');
    expect(await client.reply('\r\n')).toBe('VERSION 1.6.45\r\n');
    pass(IDLE_MS + IDLE_MS / 4);
    expect(await client.rest()).toBe('');
    expect(await converse(port, 'stats\r\n')).toMatch(/STAT idle_kicks 1\r\n/);
  });

  it('never closes a connection that waits for a reply', async () => {
    const replica = new FakeReplica();
    const { port, pass } = await serveImpatient(replica);
    const client = await newClient(port);
    replica.hold = true;
    client.send('set a 0 0 1\r\nx\r\n');
    while (replica.pendingWrites === 0) await turn();
    pass(10 * IDLE_MS);
    replica.release();
    expect(await client.reply('\r\n')).toBe('STORED\r\n');
  });

  it('never closes a watcher, unless it stops reading', { tags: 'long' }, async () => {
    const { port, pass, server } = await serveImpatient(new FakeReplica(), { unsentBytesMax: 1000 });
    const watcher = await newClient(port);
    watcher.send('watch mutations\r\n');
    await watcher.reply('OK\r\n');
    pass(10 * IDLE_MS);
    await converse(port, 'set a 0 0 1\r\nx\r\n');
    await watcher.reply('size=1\n');
    watcher.socket.pause();
    while (!/log_watcher_skipped [1-9]/.test(await converse(port, 'stats\r\n'))) {
      await converse(port, `${`set ${'k'.repeat(240)} 0 0 1 noreply\r\nx\r\n`.repeat(5000)}mn\r\n`);
    }
    pass(2 * IDLE_MS);
    while (server.connections > 0) await turn();
  });

  it('closes a connection that does not read its replies', async () => {
    const { port, pass, server } = await serveImpatient(new FakeReplica(), { unsentBytesMax: 1000 });
    const client = await newClient(port);
    const value = 'v'.repeat(1_000_000);
    client.send(`set a 0 0 ${value.length}\r\n${value}\r\n`);
    await client.reply('STORED\r\n');
    client.socket.pause();
    // The node stops at a full socket, so the replies may exceed any buffer at no cost.
    client.send('get a\r\n'.repeat(1000));
    while (server.heldBytes === 0) await turn();
    // The socket may take more bytes later, which counts as activity.
    while (server.connections > 0) {
      pass(2 * IDLE_MS);
      await turn();
    }
  });

  it('is off by default', async () => {
    const { port } = await serveStore();
    expect(await converse(port, 'stats settings\r\n')).toMatch(/STAT idle_timeout 0\r\n/);
  });
});

import { describe, expect, it } from 'vitest';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

describe('cluster notices', () => {
  it('report each change, also on streams and before a shutdown notice, but only to clients that asked', async () => {
    const replica = Object.assign(new FakeReplica({ level: 7 }), { clusterId: '11111111aaaa' });
    let members = { index: 1, addresses: ['a:1'] };
    const { port, server } = await serveStore({}, replica, { cluster: 'shop', members: () => members });
    const [idle, watcher, released] = [await newClient(port), await newClient(port), await newClient(port)];
    idle.send('mn notice cluster\r\n');
    expect(await idle.reply('MN 11111111\r\n')).toBe(
      'CLUSTER name=shop id=11111111 index=1 members=a:1 level=7\r\nMN 11111111\r\n',
    );
    watcher.send('mn notice cluster\r\nwatch mutations\r\n');
    await watcher.reply('OK\r\n');
    released.send('mn notice\r\n');
    expect(await released.reply('MN 11111111\r\n')).toBe('MN 11111111\r\n');

    members = { index: 2, addresses: ['a:1', 'b:1'] };
    for (const client of [idle, watcher])
      expect(await client.reply('\r\n')).toBe('CLUSTER name=shop id=11111111 index=2 members=a:1,b:1 level=7\r\n');

    replica.machine.raiseLevel(8);
    expect(await idle.reply('\r\n')).toContain('index=2 members=a:1,b:1 level=8\r\n');

    members = { index: 3, addresses: ['b:1'] };
    server.leave(true);
    expect(await idle.reply('stopped\r\n')).toContain('index=3 members=b:1 level=8\r\nSERVER_ERROR');
    expect(await released.reply('stopped\r\n')).not.toContain('CLUSTER');
  });
});

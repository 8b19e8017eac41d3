import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import type { SourceItem } from '../../../../src/cli/commands/copy/item-reader.ts';
import { createTarget } from '../../../../src/cli/commands/copy/target.ts';
import { createSender, type Sender } from '../../../../src/client/nodes/failover.ts';
import { newClient, serveStore } from '../../../support/client-port.ts';
import { FakeReplica } from '../../../support/fake-replica.ts';

const STORE_BYTES_MAX = 1000;

function itemOf(value: string, isStale = false): SourceItem {
  const listed = { key: 'a', expiresAt: null, itemBytes: 0 };
  const name = { word: 'a', flag: '' } as const;
  return { ...listed, name, value: Buffer.from(value), flags: 0, ttlSeconds: null, isStale };
}

/**
 * Creates a target that calls `beforeWrite` between its lookup and its write, passing a function that sends the write.
 */
async function newTarget(beforeWrite: (write: () => Promise<unknown>) => Promise<unknown>) {
  const { port } = await serveStore({}, new FakeReplica({ storeBytesMax: STORE_BYTES_MAX }));
  const client = await newClient(port);
  const sender = createSender({
    nodes: [{ host: '127.0.0.1', port }],
    tls: null,
    login: null,
    timeoutMs: 60_000,
    nodeTimeoutMs: 60_000,
    clock: systemClock,
    random: () => 0,
    hasSession: false,
  });
  onTestFinished(() => sender.close());
  const delaying: Sender = {
    async send(keys, bytes, effect) {
      const send = () => sender.send(keys, bytes, effect);
      if (effect !== 'read') await beforeWrite(send);
      return send();
    },
    close() {},
  };
  return {
    /** Stores a copy as an earlier run would have. */
    copyBefore: (value: string) => createTarget(sender, false, false).store(itemOf(value)),
    copy: (value: string, isStale = false) => createTarget(delaying, false, false).store(itemOf(value, isStale)),
    overwrite: (value: string) => createTarget(sender, true, false).store(itemOf(value)),
    async ask(request: string): Promise<string> {
      client.send(`${request}\r\nmn\r\n`);
      return (await client.reply('MN\r\n')).replace('MN\r\n', '');
    },
  };
}

describe('the copy target', () => {
  it.each([
    ['new', false],
    ['older copy', true],
  ])('keeps a concurrent client write that replaces a %s', async (_, hasCopy) => {
    const target = await newTarget(() => target.ask('set a 0 0 6\r\nclient'));
    if (hasCopy) await target.copyBefore('old');
    expect(await target.copy('new')).toBe('kept');
    expect(await target.ask('mg a v')).toBe('VA 6\r\nclient\r\n');
  });

  it('does not resurrect an item that a client deletes concurrently', async () => {
    const target = await newTarget(() => target.ask('delete a'));
    await target.copyBefore('old');
    expect([await target.copy('new'), await target.ask('mg a v')]).toEqual(['kept', 'EN\r\n']);
  });

  it.each([
    ['the store is full', STORE_BYTES_MAX],
    ['the value is too large', 2 * 1024 * 1024],
  ])('keeps the item that it was to overwrite if %s', async (_, bytes) => {
    const { ask, overwrite } = await newTarget(async () => {});
    await ask('set a 0 0 3\r\nold');
    await expect(overwrite('x'.repeat(bytes))).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    expect(await ask('mg a v')).toBe('VA 3\r\nold\r\n');
  });

  it('marks an item as stale in a later run if the first run was interrupted', async () => {
    let writes = 0;
    const target = await newTarget(async () => {
      if (++writes === 2) throw new Error('the command was ended');
    });
    await expect(target.copy('old', true)).rejects.toThrow('ended');
    expect([await target.copy('old', true), await target.copy('old', true)]).toEqual(['replaced', 'unchanged']);
    expect(await target.ask('mg a v')).toBe('VA 3 X W\r\nold\r\n');
  });

  it.each([
    ['added', false],
    ['replaced', true],
  ])('recognizes the same copy from a concurrent run: %s', async (outcome, hasCopy) => {
    const target = await newTarget((write) => write());
    if (hasCopy) await target.copyBefore('old');
    expect([await target.copy('new'), await target.ask('mg a v')]).toEqual([outcome, 'VA 3\r\nnew\r\n']);
  });
});

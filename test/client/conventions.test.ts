import { type EventEmitter, once } from 'node:events';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type ConnectOptions, connect } from '../../src/client/main.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { serveStore } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { answers, clientOf, fakeNode } from './fake-node.ts';

function open(port: number, options: Omit<ConnectOptions, 'nodes'> = {}) {
  const client = connect(new URL(`raftkv://127.0.0.1:${port}`), options);
  onTestFinished(() => client.close());
  return client;
}

function captureWarnings() {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return spy.mock.calls;
}

describe('the client, as Node.js code expects', () => {
  it('accepts a URL object, works with `events.once`, and takes many listeners without a warning', async () => {
    const warnings = captureWarnings();
    const { port } = await serveStore();
    const client = open(port);
    for (let i = 0; i < 20; i++) client.on('error', () => {});
    const [event] = await Promise.all([once(client as unknown as EventEmitter, 'connect'), client.get('a')]);
    expect(event).toEqual([{ node: `127.0.0.1:${port}` }]);
    expect(warnings).toEqual([]);
  });

  it("completes calls while its own code has no `nextTick` or `queueMicrotask`, as under Jest's fake timers", async () => {
    const client = clientOf([await fakeNode(answers('EN'))]);
    await client.getItem('a');
    const spies = [vi.spyOn(process, 'nextTick'), vi.spyOn(globalThis, 'queueMicrotask')];
    for (const spy of spies) spy.mockImplementation(() => {});
    const reading = client.getItem('a');
    for (const spy of spies) spy.mockRestore();
    expect(await reading).toBeNull();
  });

  it('sends a lone call at once, and later ones together, even if the event loop iteration never ends', async () => {
    const node = await fakeNode(() => {});
    const client = clientOf([node], { ...createManualClock().clock, endOfIteration() {} });
    const first = client.getItem('a');
    await node.received('mg a');
    const later = [client.getItem('b')];
    await nextIteration();
    later.push(client.getItem('c'));
    node.answer('mg a', 'EN');
    await Promise.all([first, node.received('mg b')]);
    expect(node.requests).toEqual(['mg a v f t c\r\n', 'mg b v f t c\r\nmg c v f t c\r\n']);
    node.answer('mg b', 'EN\r\nEN');
    expect(await Promise.all(later)).toEqual([null, null]);
  });
});

describe('credentials from a function', () => {
  it('are loaded for each connection, and again after a failure', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'old' }]);
    const { port } = await serveStore({}, undefined, { credentials });
    const password = vi
      .fn()
      .mockReturnValueOnce('old')
      .mockRejectedValueOnce(new Error('sealed'))
      .mockResolvedValue('new');
    const client = open(port, { user: 'ada', password });
    await client.set('a', 'x');
    credentials.replace([{ user: 'ada', password: 'new' }]);
    expect(await client.get('a')).toBe('x');
  });

  it.each([
    ['returns null', () => null as never, 'the tls function failed: it must return an object'],
    ['returns a broken certificate', () => ({ cert: 'half' }), 'the tls function failed'],
    ['never returns', () => new Promise<never>(() => {}), 'no answer within'],
  ])('open no connection if the tls function %s', async (_, tls, reason) => {
    const { port, server } = await serveStore();
    const client = open(port, { tls, nodeTimeoutMs: 20 });
    const failure = new Promise<Error>((resolve) => client.once('error', resolve));
    client.get('a').catch(() => {});
    expect((await failure).message).toContain(reason);
    expect(server.counters.total_connections).toBe(0);
  });
});

import { once } from 'node:events';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { createEventsHandler } from '../../../src/server/admin/events.ts';
import type { Watcher } from '../../../src/server/feed/feed.ts';
import { buildClusterView, type ViewInputs } from '../../../src/server/feed/view.ts';
import { hasPythonRequests, readWithRequests } from '../../support/python-requests.ts';
import { sampleWith } from '../feed/samples.ts';

const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const end of cleanups.splice(0)) end();
});

const known: Omit<ViewInputs, 'atMs'> = {
  ...{ cluster: 'test', nodeId: 1, own: sampleWith(), readiness: { reason: '' }, configuration: null, listedNodes: [] },
  hadVote: () => false,
  peerOf: () => ({ isLinked: false, silentMs: 0, sample: null, memberMs: 0, refused: false, problem: '' }),
};
const viewAt = (atMs: number) => buildClusterView({ ...known, atMs });

/** Starts a server with a fake feed and connects one client to its event stream. */
async function watch() {
  const watchers = new Set<Watcher>();
  const handler = createEventsHandler({
    watch(watcher) {
      if (watchers.size > 0) return null;
      watchers.add(watcher);
      return () => watchers.delete(watcher);
    },
  });
  const responses: ServerResponse[] = [];
  const server = createServer((request, response) => {
    responses.push(response);
    handler(request, response);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  cleanups.push(
    () => server.close(),
    () => server.closeAllConnections(),
  );
  const { port } = server.address() as AddressInfo;
  const openStream = async () => {
    const [response] = (await once(get({ host: '127.0.0.1', port, agent: false }), 'response')) as [IncomingMessage];
    return response.setEncoding('utf8');
  };
  const reader = await openStream();
  const publish = (atMs: number) => {
    for (const watcher of watchers) watcher(viewAt(atMs));
  };
  return { reader, port, ask: openStream, tell: publish, watchers, response: responses[0] as ServerResponse };
}

/** Reads until the received data contains `text`. */
async function readUntil(reader: IncomingMessage, text: string): Promise<string> {
  let read = '';
  for await (const chunk of reader.iterator({ destroyOnReturn: false })) {
    read += chunk;
    if (read.includes(text)) return read;
  }
  throw new Error(`ended after ${read}`);
}

describe('GET /events', () => {
  it('sends each view as an event', async () => {
    const { reader, tell: publish } = await watch();
    publish(7);
    const text = await readUntil(reader, '}\n\n');
    expect(reader.headers['content-type']).toBe('text/event-stream; charset=utf-8');
    expect(text).toBe(`retry: 1000\n\nevent: cluster\ndata: ${JSON.stringify(viewAt(7))}\n\n`);
  });

  it('stops watching the feed when the client disconnects', async () => {
    const { reader, watchers, response } = await watch();
    reader.destroy();
    await once(response, 'close');
    expect(watchers.size).toBe(0);
  });

  it('rejects a client if there are too many watchers', async () => {
    const { ask: openStream } = await watch();
    expect((await openStream()).statusCode).toBe(503);
  });

  it('buffers at most one event for a slow client, and disconnects a stalled client', async () => {
    const { tell: publish, response, watchers } = await watch();
    Object.defineProperty(response, 'writableLength', { value: 1, configurable: true });
    let written = 0;
    response.write = () => {
      written++;
      return true;
    };
    for (let i = 0; i < 10; i++) publish(i);
    expect([written, response.destroyed]).toEqual([0, false]);
    Object.defineProperty(response, 'writableLength', { value: 0, configurable: true });
    publish(10);
    expect(written).toBe(1);
    Object.defineProperty(response, 'writableLength', { value: 1, configurable: true });
    const closed = once(response, 'close');
    for (let i = 0; i < 11; i++) publish(i);
    await closed;
    expect(watchers.size).toBe(0);
  });
});

it.skipIf(!hasPythonRequests)("delivers each event to Python's requests library immediately, as UTF-8", async () => {
  const { reader, port, watchers } = await watch();
  expect(reader.headers).toMatchObject({ 'transfer-encoding': 'chunked', 'x-accel-buffering': 'no' });
  reader.destroy();
  await vi.waitUntil(() => watchers.size === 0, 60_000);
  const python = readWithRequests(`http://127.0.0.1:${port}/events`);
  await python.next('retry');
  for (const watcher of watchers) watcher(buildClusterView({ ...known, cluster: 'Åland', atMs: 1 }));
  expect(await python.next('data')).toContain('"Åland"');
});

import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { type FeedEvent, subscribeToFeed } from '../../../src/cli/admin/feed-client.ts';
import type { ClusterView } from '../../../src/server/feed/types.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { viewAfter } from '../commands/top/views.ts';

const ending: (() => void)[] = [];
afterEach(() => {
  for (const end of ending.splice(0)) end();
});

/** Starts a fake admin port that serves `/events`, and returns its port number. */
async function serve(answer: (response: ServerResponse) => void): Promise<number> {
  const server = createServer(({ url }, response) =>
    url === '/status' ? response.end('{"cluster":"demo","nodeId":1}') : answer(response),
  );
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  ending.push(
    () => server.closeAllConnections(),
    () => server.close(),
  );
  return (server.address() as AddressInfo).port;
}

const begin = (response: ServerResponse) => response.writeHead(200, { 'content-type': 'text/event-stream' });
const eventOf = (view: ClusterView) => `event: cluster\ndata: ${JSON.stringify(view)}\n\n`;
const sending = (seenBy: number) => (response: ServerResponse) => {
  begin(response).write(eventOf(viewAfter(0, {}, { seenBy })));
};

/** Collects `count` feed events, formatted as text. */
async function follow(ports: readonly number[], count: number, clock?: Clock): Promise<string[]> {
  const nodes = ports.map((adminPort, i) => ({ id: i + 1, host: '127.0.0.1', adminPort }));
  const ended = new AbortController();
  ending.push(() => ended.abort());
  const access = { cluster: 'demo', tls: null, login: null };
  const heard: string[] = [];
  for await (const news of subscribeToFeed(access, nodes, ended.signal, clock)) {
    heard.push(textOf(news));
    if (heard.length === count) return heard;
  }
  return heard;
}

const textOf = (news: FeedEvent) =>
  news.kind === 'view'
    ? `view of ${news.view.seenBy}`
    : `lost ${news.node.id}${news.hasUntriedNodes ? '' : ' and all others'}: ${news.failure.message}`;

describe('the feed client', () => {
  it('yields views as they arrive, even if split across chunks', async () => {
    const port = await serve((response) => {
      const text = eventOf(viewAfter(0)) + eventOf(viewAfter(1));
      begin(response).write(text.slice(0, 100));
      response.write(text.slice(100));
    });
    expect(await follow([port], 2)).toEqual(['view of 2', 'view of 2']);
  });

  it('fails over to the next node when one dies', async () => {
    const first = await serve((response) => {
      sending(1)(response);
      response.end();
    });
    const news = await follow([first, await serve(sending(2))], 3);
    expect(news).toEqual(['view of 1', 'lost 1: it closed the connection', 'view of 2']);
  });

  it('resets its failure count once a node responds', async () => {
    const dying = (seenBy: number) => (response: ServerResponse) => {
      sending(seenBy)(response);
      response.end();
    };
    const news = await follow([await serve(dying(1)), await serve(dying(2))], 4);
    expect(news[3]).toBe('lost 2: it closed the connection');
  });

  it('fails over after three idle seconds, however long the node was active before', async () => {
    const { clock, advance, until, scheduled } = createManualClock();
    const talking = await serve(async (response) => {
      begin(response).write(eventOf(viewAfter(0)));
      // Each event restarts the idle timer.
      await until(() => scheduled.length === 2);
      advance(2900);
      response.write(eventOf(viewAfter(1)));
      await until(() => scheduled.length === 3);
      advance(2900);
      response.write(eventOf(viewAfter(2)));
      await until(() => scheduled.length === 4);
      advance(3000);
    });
    const news = await follow([talking, await serve(sending(3))], 5, clock);
    expect(news).toEqual([...Array(3).fill('view of 2'), 'lost 1: no response within 3000 ms', 'view of 3']);
  });

  it('fails over when a response is not an event stream', async () => {
    const busy = await serve((response) =>
      response.writeHead(503).end('{"error":"too many watch","code":"","remedy":""}'),
    );
    const other = await serve((response) => response.end('hello'));
    const foreign = await serve((response) => begin(response).write('data: {"cluster":"demo"}\n\n'));
    expect(await follow([busy, other, foreign], 3)).toEqual([
      'lost 1: too many watch',
      'lost 2: the server is not a raftkv node',
      'lost 3 and all others: the server is not a raftkv node',
    ]);
  });

  it('does not retry if access is denied', async () => {
    const port = await serve((response) =>
      response.writeHead(401).end('{"error":"this port asks for a password","code":"","remedy":"Send one."}'),
    );
    await expect(follow([port], 1)).rejects.toMatchObject({ code: 'ACCESS_REFUSED', remedy: 'Send one.' });
  });
});

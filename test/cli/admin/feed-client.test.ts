import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { type FeedEvent, subscribeToFeed } from '../../../src/cli/admin/feed-client.ts';
import type { ClusterView } from '../../../src/server/feed/types.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { viewAfter } from '../top/views.ts';

const ending: (() => void)[] = [];
afterEach(() => {
  for (const end of ending.splice(0)) end();
});

/** An admin port that answers `/events`; returns its port. */
async function serve(answer: (response: ServerResponse) => void): Promise<number> {
  const server = createServer((_, response) => answer(response));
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

/** What comes until `count` news have come, as text. */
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
    : `lost ${news.node}${news.hasUntriedNodes ? '' : ' and all others'}: ${news.reason}`;

describe('a reader of the feed', () => {
  it('takes views as they come, also in pieces', async () => {
    const port = await serve((response) => {
      const text = eventOf(viewAfter(0)) + eventOf(viewAfter(1));
      begin(response).write(text.slice(0, 100));
      response.write(text.slice(100));
    });
    expect(await follow([port], 2)).toEqual(['view of 2', 'view of 2']);
  });

  it('understands a node of 06fd9c8, which says nothing of upgrades', async () => {
    const { upgrade: _, ...view } = viewAfter(0);
    const port = await serve((response) => begin(response).write(`data: ${JSON.stringify(view)}\n\n`));
    expect(await follow([port], 1)).toEqual(['view of 2']);
  });

  it('asks the next node when one dies', async () => {
    const first = await serve((response) => {
      sending(1)(response);
      response.end();
    });
    const news = await follow([first, await serve(sending(2))], 3);
    expect(news).toEqual(['view of 1', 'lost 1: it has closed the connection', 'view of 2']);
  });

  it('knows that the others are there again once a node has answered', async () => {
    const dying = (seenBy: number) => (response: ServerResponse) => {
      sending(seenBy)(response);
      response.end();
    };
    const news = await follow([await serve(dying(1)), await serve(dying(2))], 4);
    expect(news[3]).toBe('lost 2: it has closed the connection');
  });

  it('asks the next node when one is silent for three seconds, however long it has talked', async () => {
    const { clock, advance, until, scheduled } = createManualClock();
    const talking = await serve(async (response) => {
      begin(response).write(eventOf(viewAfter(0)));
      // Each event starts another timer.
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

  it('asks the next node when one answers something else', async () => {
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

  it('does not try again without access', async () => {
    const port = await serve((response) =>
      response.writeHead(401).end('{"error":"this port asks for a password","code":"","remedy":"Send one."}'),
    );
    await expect(follow([port], 1)).rejects.toMatchObject({ code: 'ACCESS_REFUSED', remedy: 'Send one.' });
  });
});

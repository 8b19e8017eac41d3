import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { resolve } from 'node:path';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { hasBrowser, openTab } from '../support/browser.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { EventReader } from '../support/event-source.ts';
import { ask } from '../support/http-client.ts';

const PAGE = resolve(import.meta.dirname, '../../examples/live-configuration.html');

let cluster: Cluster | undefined;
showLogOfFailure(() => cluster);
afterEach(() => cluster?.stop());

const portOf = (id: number) => cluster?.node(id).httpPort ?? 0;

it('a stream resumes on another node when its node is killed, without losing a change', async () => {
  cluster = await startCluster({ httpOrigins: [], inProcess: true });
  const copy = new Map<string, string>();
  let isCurrent = false;
  let resets = 0;
  const reader = new EventReader([1, 2, 3].map(portOf), '/items?prefix=config:', ({ type, data }) => {
    isCurrent = type === 'current';
    if (type === 'reset') {
      resets++;
      copy.clear();
    } else if (type === 'message') {
      const { key, cas, value } = JSON.parse(data);
      if (cas === null) copy.delete(key);
      else copy.set(key, value);
    }
  });
  onTestFinished(() => reader.close());
  const expected = new Map<string, string>();
  const put = async (node: number, i: number) => {
    const key = `config:${i}`;
    expect((await ask(portOf(node), `PUT /items/${key}`, { body: `${i}` })).status).toBe(204);
    expected.set(key, `${i}`);
    if (i % 3 !== 0) return;
    expect((await ask(portOf(node), `DELETE /items/config:${i - 1}`)).status).toBe(204);
    expected.delete(`config:${i - 1}`);
  };
  const showsAll = () =>
    until('the copy to have every change', async () => {
      const isSame = copy.size === expected.size && [...expected].every(([key, value]) => copy.get(key) === value);
      return (isCurrent && isSame) || undefined;
    });
  for (let i = 1; i < 10; i++) await put(1, i);
  await showsAll();
  const killed = cluster.kill(1);
  for (let i = 10; i < 40; i++) await put(2, i);
  await killed;
  await showsAll();
  // The stream delivered only the missed changes.
  expect(resets).toBe(1);
  expect(reader.attempts).toBe(2);
});

it.skipIf(!hasBrowser)('the example page shows a configuration live, whichever node dies', async () => {
  const server = createServer(({ url }, response) => {
    const page = readFileSync(PAGE, 'utf8');
    response.setHeader('content-type', 'text/html');
    // The page's own path ends each node's address, which is a slash by default.
    response.end(
      page.replace(/127\.0\.0\.1:1521([123])'/g, (_all, id: string) => `127.0.0.1:${portOf(Number(id))}${url}'`),
    );
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  cluster = await startCluster({ httpOrigins: [origin], inProcess: true });
  const tab = await openTab();
  onTestFinished(() => tab.close());
  await tab.open(origin);
  const { page } = tab;
  const shows = (text: string) => page.getByText(text, { exact: true }).waitFor();
  await ask(portOf(2), 'PUT /items/config:color', { body: 'blue' });
  await ask(portOf(2), 'PUT /items/config:size', { body: 'large' });
  await shows('blue');
  await shows('large');
  const killed = cluster.kill(1);
  await ask(portOf(2), 'PUT /items/config:color', { body: 'green' });
  await ask(portOf(3), 'DELETE /items/config:size');
  await killed;
  await shows('green');
  expect(await page.getByRole('row').allTextContents()).toEqual(['colorgreen']);
  // A page may write, too.
  const status = await page.evaluate(async (port) => {
    const headers = { 'If-None-Match': '*' };
    const url = `http://127.0.0.1:${port}/items/config:shape`;
    return (await fetch(url, { method: 'PUT', body: 'round', headers })).status;
  }, portOf(3));
  expect(status).toBe(204);
  await shows('round');
  await page.goto(`${origin}/wrong`);
  await page.getByText(/^Cannot read .*\/wrong\/items/).waitFor();
});

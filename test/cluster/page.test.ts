import { rmSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setImmediate, setInterval } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { type AdminPort, type AdminPortOptions, openAdminPort } from '../../src/server/admin/admin-port.ts';
import type { Watcher } from '../../src/server/feed/feed.ts';
import { createFakeCluster, type FakeClusterOptions } from '../page/fake-cluster.ts';
import { adminPortOptions } from '../support/admin-port.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';
import { type Cluster, showLogOfFailure, startCluster, untilAllVote } from '../support/cluster.ts';

/** The live page in a real browser: first with the feed of a cluster that does not exist, then with a real one. */

const HOST = '127.0.0.1';
/** `RAFTKV_SCREENSHOTS=1` draws the images of the documents again, and others to look at. */
const wantsScreenshots = process.env['RAFTKV_SCREENSHOTS'] === '1';
const FOR_REVIEW = { folder: 'build/pictures', widths: [1280, 360], minutes: 10, height: 1800 };
const SCREENSHOTS = {
  'live-page': { folder: 'docs/images', widths: [1280], minutes: 10, height: 1920 },
  election: FOR_REVIEW,
  'split-vote': { ...FOR_REVIEW, isSplit: true },
  healing: { ...FOR_REVIEW, isWiped: true },
  'opened-later': { ...FOR_REVIEW, minutes: 0 },
};
const MINUTE_MS = 60_000;
const WIDTHS = [360, 400, 1280, 3840];
/** Words of the diagrams that are not whole within them. */
const CLIPPED_LABELS = `[...document.querySelectorAll('.diagram svg')].flatMap((svg) => {
  const whole = svg.getBoundingClientRect();
  return [...svg.querySelectorAll('text')]
    .filter((text) => text.getBoundingClientRect().left < whole.left - 1 || text.getBoundingClientRect().right > whole.right + 1)
    .map((text) => text.textContent);
})`;

describe.skipIf(!hasBrowser)(`the live page (skipped without ${CHROMIUM})`, () => {
  let tab: Tab;
  let page: Page;
  const ports: AdminPort[] = [];
  beforeAll(async () => {
    tab = await openTab();
    page = tab.page;
  });
  afterAll(async () => {
    await tab?.close();
    await Promise.all(ports.map((port) => port.close()));
  });

  /** An admin port whose feed tells the last minutes of a fake cluster at once. */
  async function openFakePort(
    minutes: number,
    credentials: AdminPortOptions['credentials'] = null,
    options: Partial<FakeClusterOptions> = {},
  ) {
    const nowMs = Date.now();
    const failureMs = nowMs - 4.2 * MINUTE_MS;
    const times = { startMs: nowMs - 121 * MINUTE_MS, failureMs, returnMs: failureMs + 40_000 };
    const cluster = createFakeCluster({ ...times, ...options });
    const publishViews = async (watcher: Watcher, signal: AbortSignal) => {
      let atMs = nowMs - minutes * MINUTE_MS;
      let isFirst = true;
      for (; atMs <= nowMs; atMs += 2_000) {
        await setImmediate();
        watcher(cluster.viewAt(atMs, isFirst));
        isFirst = false;
      }
      // The clock of the cluster stands still while this machine is busy, so that the plots have no gap.
      for await (const _ of setInterval(1_000, null, { signal })) {
        watcher(cluster.viewAt(atMs));
        atMs += 1_000;
      }
    };
    const port = await openAdminPort({
      ...adminPortOptions(),
      credentials,
      page: (name) => readFile(packageFile(`dist/${name}.html`)),
      feed: {
        watch(watcher) {
          const controller = new AbortController();
          publishViews(watcher, controller.signal).catch(() => {});
          return () => controller.abort();
        },
      },
    });
    ports.push(port);
    return { port, url: `http://${HOST}:${port.port}/` };
  }

  describe('of the last ten minutes', () => {
    beforeAll(async () => {
      await tab.open((await openFakePort(10)).url);
      await page.getByRole('heading', { name: 'Node 2 leads.' }).waitFor();
    });

    it('shows who leads and led, the way of a write, and the nodes, and asks no other server', async () => {
      await page.getByText('a majority. That commits it').waitFor();
      expect(await page.title()).toBe('Node 2 leads – demo');
      expect(await page.getByRole('row').count()).toBe(4);
      expect(await page.getByRole('row', { name: /^Node 2 leads/ }).count()).toBe(1);
      expect(await page.locator('.band [data-kind]').allTextContents()).toEqual([
        ...['Node 1term 14', '', 'Node 2term 15', 'Node 1'],
      ]);
      expect(tab.faults).toEqual([]);
      expect([...tab.hosts]).toEqual([new URL(page.url()).host]);
    });

    it('says the values of a moment to those who use the keyboard', async () => {
      const slider = page.getByRole('slider');
      await slider.press('ArrowLeft');
      expect(await slider.getAttribute('aria-valuetext')).toMatch(/: reads [\d,]+, writes [\d,]+, reads p50 0\.\d+ ms/);
      await page.locator('#moment', { hasText: /^At \d/ }).waitFor();
    });

    it('tells the last election, from the lost leader to the first entry of the new one', async () => {
      const election = page.getByRole('region', { name: 'The last election' });
      expect(await election.getByRole('heading', { level: 3 }).allTextContents()).toEqual([
        'Wait 12 ms',
        'Question 0.4 ms',
        'Votes 3.8 ms',
        'First entry 1.9 ms',
      ]);
      await election.getByText('2 of 3 votes: node 2 leads.').waitFor();
      expect(await election.getByRole('listitem').first().textContent()).toBe('Node 1old leader');
    });

    it('needs no sideways scrolling and cuts no word off, from a telephone to a large screen', async () => {
      for (const width of WIDTHS) {
        await page.setViewportSize({ width, height: 800 });
        // The plots follow the width a moment later.
        await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(width);
        await expect.poll(() => page.evaluate(CLIPPED_LABELS)).toEqual([]);
      }
    });
  });

  it('has room for the longest name of a cluster, and one calm sentence for a node that heals', async () => {
    const { url } = await openFakePort(0, null, { name: 'n'.repeat(64), isWiped: true });
    await tab.open(url, { width: 360, height: 800 });
    await page.getByText('2 of 3 nodes serve.').waitFor();
    await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(360);
    expect(await page.locator('#problems li').allTextContents()).toEqual([
      'Node 1 has lost its data and receives it again; no action is needed.',
    ]);
  });

  it('says that its node is gone, and links to the others', async () => {
    const { port, url } = await openFakePort(0);
    await tab.open(url);
    await page.getByRole('heading', { name: 'Node 2 leads.' }).waitFor();
    await port.close();
    await page.getByRole('heading', { name: 'Node 3 does not answer.' }).waitFor();
    const links = page.getByRole('navigation', { name: 'Other nodes' }).getByRole('link');
    expect(await links.evaluateAll((all) => all.map(String))).toEqual([
      'http://127.0.0.1:13211/',
      'http://127.0.0.1:13212/',
    ]);
  });

  it('is for operators: with an authFile, the browser asks for a name and a password', async () => {
    const { url } = await openFakePort(0, createCredentials([{ user: 'ada', password: 'lovelace' }]));
    await expect(tab.open(url)).rejects.toThrow('ERR_INVALID_AUTH_CREDENTIALS');
    const httpCredentials = { username: 'ada', password: 'lovelace' };
    const operators = await tab.browser.newPage({ httpCredentials });
    onTestFinished(() => operators.close());
    await operators.goto(url);
    await operators.getByRole('heading', { name: 'Node 2 leads.' }).waitFor();
  });

  it('shows the time before it was opened, and which node was out of reach', async () => {
    await tab.open((await openFakePort(0)).url);
    await page.getByRole('heading', { name: 'Out of reach' }).waitFor();
    expect(await page.locator('.band [data-kind]').evaluateAll((all) => all.map((part) => part.title))).toEqual([
      ...['Node 1 term 14', 'none term 14', 'Node 2 term 15', 'Node 1'],
    ]);
    const slider = page.getByRole('slider');
    await slider.fill('-480');
    expect(await slider.getAttribute('aria-valuetext')).toMatch(/: reads \d,\d+, writes [\d,]+, reads p50 0\.\d+ ms/);
  });

  describe.runIf(wantsScreenshots)('is drawn', () => {
    const pictures = Object.entries(SCREENSHOTS).flatMap(([name, picture]) =>
      (['light', 'dark'] as const).map((colorScheme) => ({ ...picture, name, colorScheme })),
    );
    it.each(pictures)(
      '$name, $colorScheme',
      async ({ name, colorScheme, widths, minutes, folder, height, ...options }) => {
        const { url } = await openFakePort(minutes, null, options);
        await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
        for (const width of widths) {
          await tab.open(url, { width, height });
          await page.getByRole('heading', { name: 'Node 2 leads.' }).waitFor();
          await page.getByText('a majority. That commits it').waitFor();
          const file = widths.length === 1 ? `${name}-${colorScheme}` : `${name}-${width}-${colorScheme}`;
          await page.screenshot({ path: packageFile(`${folder}/${file}.png`) });
        }
      },
    );
  });

  describe('of a real cluster', () => {
    let cluster: Cluster;
    showLogOfFailure(() => cluster);
    beforeAll(async () => {
      // For so long a wiped node waits before it joins, so that a slow browser sees it.
      cluster = await startCluster({ inProcess: true, settings: { electionTimeoutMs: 3_000 } });
    });
    afterAll(async () => {
      await cluster?.stop();
    });

    it('shows another leader as soon as the old one is killed', async () => {
      const [watched = 0] = await cluster.followers();
      const old = await cluster.leader();
      const { host, adminPort } = cluster.node(watched);
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByRole('heading', { name: `Node ${old} leads.` }).waitFor();
      await cluster.kill(old);
      const leader = await cluster.leader(old);
      await page.getByRole('heading', { name: `Node ${leader} leads.` }).waitFor();
      await page.getByText(`Node ${old} is unreachable`).waitFor();
      await page.getByText(`2 of 3 votes: node ${leader} leads.`).waitFor();
      await page.getByText(`to the leader, node ${old}, broke.`).waitFor();
      expect(tab.faults).toEqual([]);
    });

    it('says that a node which lost its data gets it back by itself', async () => {
      await cluster.heal();
      await untilAllVote(cluster);
      const watched = await cluster.leader();
      const [wiped = 0] = await cluster.followers();
      const { host, adminPort } = cluster.node(watched);
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByRole('heading', { name: `Node ${watched} leads.` }).waitFor();
      await cluster.kill(wiped);
      await page.getByText(`Node ${wiped} is unreachable`).waitFor();
      rmSync(cluster.directory(wiped), { recursive: true });
      await cluster.start(wiped);
      const sentence = `Node ${wiped} has lost its data and receives it again; no action is needed.`;
      const summary = page.locator('.summary', { hasText: sentence }).filter({ hasText: '2 of 3 nodes serve.' });
      await summary.filter({ hasNotText: 'member add' }).waitFor();
      // A page that is opened only now learns it from the nodes.
      await tab.open(page.url());
      await page.getByRole('heading', { name: 'Out of reach' }).waitFor();
      await page.locator(`.band [data-kind="away"][title*="${wiped}"]`).first().waitFor({ state: 'attached' });
    });
  });
});

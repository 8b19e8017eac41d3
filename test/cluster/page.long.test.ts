import { rmSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setImmediate, setInterval, setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { type AdminPort, type AdminPortOptions, openAdminPort } from '../../src/server/admin/admin-port.ts';
import type { Watcher } from '../../src/server/feed/feed.ts';
import { failover } from '../page/elections.ts';
import { createFakeCluster, type FakeClusterOptions } from '../page/fake-cluster.ts';
import { adminPortOptions } from '../support/admin-port.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';
import { type Cluster, showLogOfFailure, startCluster, untilAllVote } from '../support/cluster.ts';
import { connectText } from '../support/text-client.ts';

/** Tests the live page in a real browser, first with a fake cluster feed and then with a real cluster. */

const HOST = '127.0.0.1';
/** `RAFTKV_SCREENSHOTS=1` writes screenshots for checking the layout. The fake figures do not belong in the docs. */
const wantsScreenshots = process.env['RAFTKV_SCREENSHOTS'] === '1';
const FOR_REVIEW = { widths: [1280, 360], minutes: 10, height: 3600 };
const SCREENSHOTS = {
  election: FOR_REVIEW,
  'split-vote': { ...FOR_REVIEW, isSplit: true },
  healing: { ...FOR_REVIEW, isWiped: true },
  'opened-later': { ...FOR_REVIEW, minutes: 0 },
  large: { ...FOR_REVIEW, widths: [2560, 800], height: 2000 },
};
const MINUTE_MS = 60_000;
const WIDTHS = [360, 400, 1280, 3840];
/** A browser expression that returns the diagram labels that are clipped. */
const CLIPPED_LABELS = `[...document.querySelectorAll('.diagram svg')].flatMap((svg) => {
  const whole = svg.getBoundingClientRect();
  return [...svg.querySelectorAll('text')]
    .filter((text) => text.getBoundingClientRect().left < whole.left - 1 || text.getBoundingClientRect().right > whole.right + 1)
    .map((text) => text.textContent);
})`;
/** A browser expression that returns the cells of the node table with any text that is far from gray. */
const COLORED_CELLS = `[...document.querySelectorAll('tbody :is(th, td)')].filter((cell) =>
  [...cell.children].some((part) => {
    const channels = getComputedStyle(part).color.match(/\\d+/g);
    return Math.max(...channels) - Math.min(...channels) > 64;
  })).map((cell) => cell.textContent)`;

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

  /** Opens an admin port whose feed quickly replays the last `minutes` of a fake cluster and then continues live. */
  async function openFakePort(
    minutes: number,
    credentials: AdminPortOptions['credentials'] = null,
    options: Partial<FakeClusterOptions> = {},
  ) {
    const nowMs = Date.now();
    const failureMs = nowMs - 4.2 * MINUTE_MS;
    const times = { startMs: nowMs - 121 * MINUTE_MS, failureMs, returnMs: failureMs + 40_000 };
    const incidents = {
      2: [{ kind: 'stall', atMs: nowMs - 8.3 * MINUTE_MS, cpuMs: 2, durationMs: 912 }],
      3: [{ kind: 'membership', atMs: nowMs - 6.6 * MINUTE_MS, node: 4, index: 70, change: 'removed' }],
    };
    const cluster = createFakeCluster({ ...times, incidents, flushMs: nowMs - 2.4 * MINUTE_MS, ...options });
    const publishViews = async (watcher: Watcher, signal: AbortSignal) => {
      let atMs = nowMs - minutes * MINUTE_MS;
      let isFirst = true;
      for (; atMs <= nowMs; atMs += 2_000) {
        await setImmediate();
        watcher(cluster.viewAt(atMs, isFirst));
        isFirst = false;
      }
      // The fake clock advances only with each view, so a busy test machine causes no gaps in the charts.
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

  describe('with ten minutes of history', () => {
    beforeAll(async () => {
      await tab.open((await openFakePort(10)).url);
      await page.getByRole('heading', { name: 'Node 2 is the leader.' }).waitFor();
    });

    it('shows current and past leaders, a write trace and the nodes, and contacts no other server', async () => {
      await page.getByText('a majority. The entry is now committed').waitFor();
      expect(await page.title()).toBe('Node 2 is the leader – demo');
      expect(await page.getByRole('row').count()).toBe(4);
      expect(await page.getByRole('row', { name: /^Node 2 leader/ }).count()).toBe(1);
      expect(await page.locator('.band [data-kind]').allTextContents()).toEqual([
        'Node 1term 14',
        'No leader',
        'Node 2term 15',
        'Node 1',
        'Node 1',
      ]);
      expect(tab.faults).toEqual([]);
      expect([...tab.hosts]).toEqual([new URL(page.url()).host]);
    });

    it('lists the incidents, newest first, and marks them on the time axis', async () => {
      await page.getByText('sent flush_all').waitFor();
      expect(await page.locator('.incidents span').allTextContents()).toEqual([
        'A client of node 3 sent flush_all, which deletes all items.',
        'Node 2 was elected leader for term 15, because the connection to node 1 was lost.',
        'Node 4 was removed from the cluster.',
        'Node 2 stalled for 912 ms: the process was paused, swapped out or starved of CPU.',
      ]);
      expect(await page.locator('.markers span').allTextContents()).toEqual([
        'Stall',
        'Membership',
        'Election',
        'Flush',
      ]);
      const offset = await page.evaluate<number>(`(() => {
        const left = (selector) => document.querySelector(selector).getBoundingClientRect().left;
        return left('.markers [data-incident="Election"]') - left('.band [title="Node 2 term 15"]');
      })()`);
      expect(Math.abs(offset)).toBeLessThan(2);
    });

    it.each([
      { width: 375, height: 667 },
      { width: 1280, height: 720 },
    ])('starts with the node table and a link to the lessons at a width of $width', async (viewport) => {
      await page.setViewportSize(viewport);
      expect(await page.getByRole('heading', { level: 2 }).allTextContents()).toEqual([
        ...['Nodes', 'The last ten minutes', 'The path of a write', 'The last election'],
      ]);
      const second = await page.getByRole('rowheader', { name: /^Node 2/ }).boundingBox();
      expect(second && second.y + second.height).toBeLessThan(viewport.height);
      expect(await page.getByRole('banner').getByRole('link', { name: 'Learn Raft' }).getAttribute('href')).toBe(
        'learn',
      );
    });

    it('exposes chart values to keyboard users', async () => {
      const slider = page.getByRole('slider');
      await slider.press('ArrowLeft');
      expect(await slider.getAttribute('aria-valuetext')).toMatch(/: reads [\d,]+, writes [\d,]+, reads p50 0\.\d+ ms/);
      await page.locator('#moment', { hasText: /^At \d/ }).waitFor();
    });

    it("explains the last election, from the loss of the leader to the new leader's first entry", async () => {
      const election = page.getByRole('region', { name: 'The last election' });
      expect(await election.getByRole('heading', { level: 3 }).allTextContents()).toEqual([
        'Wait 12 ms',
        'Pre-vote 0.4 ms',
        'Votes 3.8 ms',
        'First entry 1.9 ms',
      ]);
      await election.getByText('With 2 of 3 votes, node 2 became the leader.').waitFor();
      expect(await election.getByRole('listitem').first().textContent()).toBe('Node 1old leader');
    });

    it('needs no horizontal scrolling and clips no labels, from a phone to a large screen', async () => {
      for (const width of WIDTHS) {
        await page.setViewportSize({ width, height: 800 });
        // The plots follow the width a moment later.
        await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(width);
        await expect.poll(() => page.evaluate(CLIPPED_LABELS)).toEqual([]);
      }
    });
  });

  it('fits the longest cluster name, and shows a single notice for a node that is restoring its data', async () => {
    const { url } = await openFakePort(0, null, { name: 'n'.repeat(64), isWiped: true });
    await tab.open(url, { width: 360, height: 800 });
    await page.getByText('2 of 3 nodes are serving.').waitFor();
    await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(360);
    expect(await page.locator('#problems li').allTextContents()).toEqual([
      'Node 1 lost its data and is restoring it from its peers; no action is needed.',
    ]);
  });

  it('colors a slow node and a nearly full store, but not the leader', async () => {
    const overrides = { 1: { slowness: 'its disk is slow' }, 3: { storeBytes: 950, storeBytesMax: 1000 } };
    await tab.open((await openFakePort(0, null, { overrides })).url);
    await page.getByRole('row', { name: /^Node 2 leader/ }).waitFor();
    expect(await page.evaluate(COLORED_CELLS)).toEqual(
      [/^Node 1/, /^950 B/].map((text) => expect.stringMatching(text)),
    );
  });

  it('extends the last election when another node reports an earlier start, and keeps it after a restart', async () => {
    const overrides: FakeClusterOptions['overrides'] = { 3: { electionSteps: [] } };
    await tab.open((await openFakePort(0, null, { overrides })).url);
    const wait = page.getByRole('heading', { name: /^Wait / });
    expect(await wait.textContent()).toMatch(/^Wait \d+ ms$/);

    const trace = failover(Date.now()).get(3) ?? expect.unreachable();
    const steps = trace.steps.map((step, i) => (i === 0 ? step : { ...step, afterMs: step.afterMs + 41_000 }));
    overrides[3] = { electionSteps: [{ ...trace, steps }] };
    await expect.poll(() => wait.textContent(), { timeout: MINUTE_MS }).toBe('Wait 41 s');

    overrides[3] = { electionSteps: [], version: '1.0.1' };
    await page.getByRole('row', { name: /1\.0\.1/ }).waitFor();
    expect(await wait.textContent()).toBe('Wait 41 s');
  });

  it('reports that its node is unreachable, and links to the other nodes', async () => {
    const { port, url } = await openFakePort(0);
    await tab.open(url);
    await page.getByRole('heading', { name: 'Node 2 is the leader.' }).waitFor();
    await port.close();
    await page.getByRole('heading', { name: 'Node 3 is not responding.' }).waitFor();
    const links = page.getByRole('navigation', { name: 'Other nodes' }).getByRole('link');
    expect(await links.evaluateAll((all) => all.map(String))).toEqual([
      'http://127.0.0.1:13211/',
      'http://127.0.0.1:13212/',
    ]);
  });

  it('requires a username and password if there is an authFile', async () => {
    const { url } = await openFakePort(0, createCredentials([{ user: 'ada', password: 'lovelace' }]));
    await expect(tab.open(url)).rejects.toThrow('ERR_INVALID_AUTH_CREDENTIALS');
    const httpCredentials = { username: 'ada', password: 'lovelace' };
    const operators = await tab.browser.newPage({ httpCredentials });
    onTestFinished(() => operators.close());
    await operators.goto(url);
    await operators.getByRole('heading', { name: 'Node 2 is the leader.' }).waitFor();
  });

  it('shows the time before it was opened, including which node was unreachable', async () => {
    await tab.open((await openFakePort(0)).url);
    await page.getByRole('heading', { name: 'Unreachable' }).waitFor();
    const segments = page.locator('.band [data-kind]');
    expect(await segments.evaluateAll((all) => all.map((part) => `${part.dataset['kind']}: ${part.title}`))).toEqual([
      'leader: Node 1 term 14',
      'none: No leader',
      'leader: Node 2 term 15',
      'away: Node 1',
      'uncounted: Nodes 1 and 4',
      'uncounted: Node 1',
    ]);
    const slider = page.getByRole('slider');
    await slider.fill('-480');
    expect(await slider.getAttribute('aria-valuetext')).toMatch(/: reads \d,\d+, writes [\d,]+, reads p50 0\.\d+ ms/);
    expect(await slider.getAttribute('aria-valuetext')).toMatch(/, items 18\d,\d+, used 59 MiB,/);
  });

  it('merges the markers of frequent stalls, and says that their list scrolls', async () => {
    const stalls = Array.from({ length: 10 }, (_, i) => ({
      kind: 'stall',
      atMs: Date.now() - 9 * MINUTE_MS + i * 1_000,
      cpuMs: 2,
      durationMs: 300,
    }));
    await tab.open((await openFakePort(0, null, { incidents: { 2: stalls } })).url);
    await page.getByText('Scroll to see all 12').waitFor();
    expect(await page.locator('.markers span').allTextContents()).toEqual(['Stall ×10', 'Election', 'Flush']);
  });

  describe.runIf(wantsScreenshots)('screenshots', () => {
    const pictures = Object.entries(SCREENSHOTS).flatMap(([name, picture]) =>
      (['light', 'dark'] as const).map((colorScheme) => ({ ...picture, name, colorScheme })),
    );
    it.each(pictures)('$name, $colorScheme', async ({ name, colorScheme, widths, minutes, height, ...options }) => {
      const { url } = await openFakePort(minutes, null, options);
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      for (const width of widths) {
        await tab.open(url, { width, height });
        await page.getByRole('heading', { name: 'Node 2 is the leader.' }).waitFor();
        await page.getByText('a majority. The entry is now committed').waitFor();
        await page.screenshot({ path: packageFile(`build/pictures/${name}-${width}-${colorScheme}.png`) });
      }
    });
  });

  it('shows on every node that there was no leader while a majority was frozen', async () => {
    const FREEZE_SECONDS = 5;
    const cluster = await startCluster();
    onTestFinished(() => cluster.stop());
    await untilAllVote(cluster);
    const [survivor = 0] = await cluster.followers();
    const majority = cluster.running().filter((id) => id !== survivor);
    for (const id of majority) cluster.pause(id);
    await expect.poll(async () => (await cluster.status(survivor))?.role, { timeout: MINUTE_MS }).not.toBe('follower');
    await sleep(1000 * FREEZE_SECONDS);
    await tab.open(`http://${HOST}:${cluster.nodes.find(({ id }) => id === survivor)?.adminPort}/`);
    await page.getByRole('heading', { name: 'There is no leader.' }).waitFor();
    expect(await page.locator('.incidents').innerText()).toContain('Requests wait or fail until there is a leader.');
    expect(await page.locator('#journey').innerText()).toMatch(/^The path of a write\s+Every write .* now\.$/);
    await page
      .getByRole('row', { name: /^Node \d unreachable/ })
      .nth(1)
      .waitFor();
    if (wantsScreenshots) await page.screenshot({ path: packageFile('build/pictures/outage.png'), fullPage: true });
    for (const id of majority) cluster.resume(id);
    await cluster.leader();
    await page.locator('#diagram svg').first().waitFor();
    await page.getByText('none can commit now').waitFor({ state: 'detached' });
    for (const { host, adminPort } of cluster.nodes) {
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByText('There was no leader for').first().waitFor();
      for (const label of ['No leader', ...majority.map((id) => `Node ${id}`)]) {
        const total = page.getByText(new RegExp(`^${label} for [\\d.]+ s in total$`));
        const seconds = async () => Number((await total.textContent())?.split(' ').at(-4));
        await expect.poll(seconds, { timeout: MINUTE_MS }).toBeGreaterThan(FREEZE_SECONDS / 2);
      }
    }
  });

  describe('with a real cluster', () => {
    let cluster: Cluster;
    showLogOfFailure(() => cluster);
    beforeAll(async () => {
      // A wiped node waits for the election timeout before it joins, so a long timeout lets a slow browser observe it.
      cluster = await startCluster({ inProcess: true, settings: { electionTimeoutMs: 3_000 } });
    });
    afterAll(async () => {
      await cluster?.stop();
    });

    it('shows a flush that happened before it was opened, but no keys or values', async () => {
      const [flushed = 0, watched = 0] = await cluster.followers();
      const client = await connectText(cluster.node(flushed).clientPort);
      onTestFinished(() => client.destroy());
      client.send(
        'set private-key 0 0 13\r\nprivate-value\r\nflush_all\r\nset private-key 0 0 13\r\nprivate-value\r\n',
      );
      await client.reply('OK\r\nSTORED\r\n');
      const { host, adminPort } = cluster.node(watched);
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByText(`A client of node ${flushed} sent flush_all`).waitFor();
      await page.locator('.strip', { hasText: 'Item count' }).getByText('1', { exact: true }).waitFor();
      expect(await page.content()).not.toMatch(/private-(key|value)/);
    });

    it('shows a stall', async () => {
      const { id, host, adminPort } = cluster.node(await cluster.leader());
      await tab.open(`http://${host}:${adminPort}/`);
      // The nodes run in this process, so blocking it stalls all of them.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
      const stalls = page.locator('.incidents [data-incident="Stall"]', { hasText: `Node ${id} stalled for` });
      await stalls.first().waitFor({ state: 'attached' });
    });

    it('shows the new leader as soon as the old one is killed', async () => {
      const [watched = 0] = await cluster.followers();
      const old = await cluster.leader();
      const { host, adminPort } = cluster.node(watched);
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByRole('heading', { name: `Node ${old} is the leader.` }).waitFor();
      await cluster.kill(old);
      const leader = await cluster.leader(old);
      await page.getByRole('heading', { name: `Node ${leader} is the leader.` }).waitFor();
      await page.getByText(`Node ${old} is unreachable`).waitFor();
      await page.getByText(`With 2 of 3 votes, node ${leader} became the leader.`).waitFor();
      await page
        .getByText(new RegExp(`lost (its connection|their connections) to the leader, node ${old}\\.`))
        .waitFor();
      await page.locator('.incidents li', { hasText: `because the connection to node ${old} was lost.` }).waitFor();
      expect(tab.faults).toEqual([]);
    });

    it('reports that a wiped node is restoring its data automatically', async () => {
      await cluster.heal();
      await untilAllVote(cluster);
      const watched = await cluster.leader();
      const [wiped = 0] = await cluster.followers();
      const { host, adminPort } = cluster.node(watched);
      await tab.open(`http://${host}:${adminPort}/`);
      await page.getByRole('heading', { name: `Node ${watched} is the leader.` }).waitFor();
      await cluster.kill(wiped);
      await page.getByText(`Node ${wiped} is unreachable`).waitFor();
      rmSync(cluster.directory(wiped), { recursive: true });
      await cluster.start(wiped);
      const sentence = `Node ${wiped} lost its data and is restoring it from its peers; no action is needed.`;
      const summary = page.locator('.summary', { hasText: sentence }).filter({ hasText: '2 of 3 nodes are serving.' });
      await summary.filter({ hasNotText: 'member add' }).waitFor();
      // A page opened after the outage learns about it from the nodes' recorded past.
      await tab.open(page.url());
      await page.getByRole('heading', { name: 'Unreachable' }).waitFor();
      await page.locator(`.band [data-kind="away"][title*="${wiped}"]`).first().waitFor({ state: 'attached' });
    });
  });
});

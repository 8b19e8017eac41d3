import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFailed } from 'vitest';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';
import { type Cluster, startCluster, until } from '../support/cluster.ts';

/** Records what the live page says on every node while a real cluster changes, and compares it with what happened. */

const MEMBERS = [1, 2, 3];
const NEW_NODE = 4;
/** The interval between views, plus the time that a view waits for samples. */
const REFRESH_MS = 1_100;
const DATA_MB = 30;

interface Statement {
  /** The node that served the page. */
  readonly page: number;
  /** When the node built the view that the page was showing. */
  readonly atMs: number;
  readonly text: string;
}

/** Runs in the browser, and reports the headline, the banners, the nodes' states and the incidents of every frame. */
const RECORDER = `
  let atMs = 0;
  window.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      this.addEventListener('cluster', ({ data }) => { atMs = JSON.parse(data).atMs; });
    }
  };
  const requestFrame = requestAnimationFrame;
  window.requestAnimationFrame = (render) => requestFrame((time) => {
    render(time);
    if (document.body.dataset.tone === 'lost') return;
    const texts = (selector, read) => [...document.querySelectorAll(selector)].map(read);
    record(atMs, [
      ...texts('#title, #detail, #problems li, .incidents span, #journey-outage', (each) => each.textContent),
      ...texts('tbody th', ({ children }) => children[0].textContent + ': ' + children[1].textContent),
      ...texts('[data-kind=away]', ({ title }) => 'Downtime: ' + title),
    ]);
  });`;

describe.skipIf(!hasBrowser)(`what the live page says (skipped without ${CHROMIUM})`, { timeout: 240_000 }, () => {
  let tab: Tab;
  beforeAll(async () => {
    tab = await openTab();
  });
  afterAll(() => tab?.close());

  /** Runs `scenario` on a new cluster, with a page open on each of the nodes `ids`. */
  async function watch(ids: readonly number[], scenario: (cluster: Cluster, log: StatementLog) => Promise<void>) {
    const cluster = await startCluster({ spares: 1, quickElections: true });
    const log = new StatementLog();
    onTestFailed(() => console.log(log.said(/./).join('\n')));
    const pages: Page[] = [];
    try {
      if (ids.includes(NEW_NODE)) await cluster.start(NEW_NODE);
      for (const id of ids) {
        const page = await tab.browser.newPage();
        pages.push(page);
        await page.exposeFunction('record', (atMs: number, texts: string[]) => log.add(id, atMs, texts));
        await page.addInitScript(RECORDER);
        await page.goto(`http://${cluster.node(id).host}:${cluster.node(id).adminPort}/`);
      }
      await log.untilSaid(MEMBERS, /^All 3 nodes are serving/);
      await scenario(cluster, log);
    } finally {
      await Promise.all(pages.map((page) => page.close()));
      await cluster.stop();
    }
  }

  it('is true while a node waits, is added and is removed', () =>
    watch([...MEMBERS, NEW_NODE], async (cluster, log) => {
      await storeData(cluster);
      await log.untilRefreshed([NEW_NODE]);
      expect.soft(log.said(/^Node 4( is|:) not a member/)).toContain('page 4: Node 4: not a member');
      expect.soft(log.said(/raftkv member add 4/)).toHaveLength(1);
      expect.soft(log.said(/^Node [123](:| is) unreachable|^Downtime/)).toEqual([]);
      expect.soft((await cluster.command('status')).stdout).toMatch(/^4 +\S+ +not a member /m);

      const adding = cluster.command('member', 'add', '4');
      await until('node 4 to have a leader', async () => (await cluster.status(NEW_NODE))?.leader || undefined);
      const addedMs = Date.now();
      expect.soft((await adding).stdout).not.toContain('start it with');
      const promotedMs = Date.now();
      await log.untilSaid([...MEMBERS, NEW_NODE], /^All 4 nodes are serving/);
      expect.soft(log.said(/member add|not a member/, addedMs)).toEqual([]);
      expect.soft(log.said(/^Node 4: learner/)).not.toEqual([]);
      expect.soft(log.said(/learner|receives all data/, promotedMs + REFRESH_MS)).toEqual([]);

      const removingMs = Date.now();
      await cluster.command('member', 'remove', '4');
      await cluster.ended(NEW_NODE);
      const removedMs = Date.now();
      await log.untilRefreshed(MEMBERS);
      expect.soft(log.said(/^Node 4: (?!not a member)|4 nodes|unreachable/, removedMs + REFRESH_MS)).toEqual([]);
      expect.soft(log.said(/member add/, removingMs)).toEqual([]);
      expect.soft(log.said(/lost its data|: recovering/)).toEqual([]);
    }));

  it('is true while the leader is killed and restarted, and the majority is lost', () =>
    watch(MEMBERS, async (cluster, log) => {
      const killed = await cluster.leader();
      const survivors = MEMBERS.filter((id) => id !== killed);
      await cluster.kill(killed);
      const killedMs = Date.now();
      await log.untilSaid(survivors, /^2 of 3 nodes are serving/);
      await log.untilRefreshed(survivors);
      expect.soft(log.said(new RegExp(`^All 3|^Node ${killed}(: | is the )leader`), killedMs + REFRESH_MS)).toEqual([]);
      await cluster.start(killed);
      await log.untilSaid(MEMBERS, /^All 3 nodes are serving/);
      await log.untilRefreshed(MEMBERS);
      expect.soft(log.said(new RegExp(`^Downtime: Node ${killed}$`))).toHaveLength(MEMBERS.length);
      expect.soft(log.said(/Start the nodes/)).toEqual([]);

      const leader = await cluster.leader();
      await Promise.all(MEMBERS.filter((id) => id !== leader).map((id) => cluster.kill(id)));
      const lostMs = Date.now();
      await log.untilSaid([leader], /^There is no leader/);
      await log.untilRefreshed([leader]);
      expect.soft(log.said(/is available|can tolerate|election is in progress/, lostMs + REFRESH_MS)).toEqual([]);
      expect.soft(log.said(/^[01] of 3 .*is available/)).toEqual([]);
    }));

  it('blames the lost majority, not the leader, after both followers were paused', () =>
    watch(MEMBERS, async (cluster, log) => {
      const leader = await cluster.leader();
      const followers = await cluster.followers();
      for (const id of followers) cluster.pause(id);
      await log.untilSaid([leader], /cannot be reached/);
      await until('the leader to drop its connections', async () =>
        (await cluster.status(leader))?.peersConnected.length === 0 ? true : undefined,
      );
      for (const id of followers) cluster.resume(id);
      await log.untilSaid(MEMBERS, /^All 3 nodes are serving/);
      const servingMs = Date.now();
      await log.untilRefreshed(MEMBERS);
      expect.soft(log.said(new RegExp(`because node ${leader} lost contact`), servingMs)).toHaveLength(MEMBERS.length);
      expect.soft(log.said(/^[01] of 3 .*is available|Start the nodes/)).toEqual([]);
    }));
});

class StatementLog {
  readonly #statements: Statement[] = [];

  add(page: number, atMs: number, texts: readonly string[]): void {
    this.#statements.push(...texts.map((text) => ({ page, atMs, text })));
  }

  /** Returns the distinct statements that match `pattern`, from the views built after `sinceMs`. */
  said(pattern: RegExp, sinceMs = 0): string[] {
    const matching = this.#statements.filter(({ atMs, text }) => atMs > sinceMs && pattern.test(text));
    return [...new Set(matching.map(({ page, text }) => `page ${page}: ${text}`))];
  }

  /** Waits until each of the pages has made a matching statement about a new view. */
  async untilSaid(pages: readonly number[], pattern: RegExp): Promise<void> {
    const sinceMs = Date.now();
    const hasSaid = (id: number) => this.said(pattern, sinceMs).some((text) => text.startsWith(`page ${id}:`));
    await until(`pages ${pages.join(', ')} to say ${pattern}`, async () => pages.every(hasSaid) || undefined);
  }

  /** Waits until the pages show views that may no longer describe the time before this call. */
  async untilRefreshed(pages: readonly number[]): Promise<void> {
    await sleep(REFRESH_MS);
    await this.untilSaid(pages, /./);
  }
}

/** Stores enough data for a new node to be a learner in several views. */
async function storeData(cluster: Cluster): Promise<void> {
  const client = await cluster.connect(await cluster.leader());
  const value = 'x'.repeat(500_000);
  for (let i = 0; i < DATA_MB * 2; i++) await client.set(`key-${i}`, value);
}

import { copyFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFailed, onTestFinished } from 'vitest';
import { failover, splitVote, tracedElection } from '../page/elections.ts';
import { viewWith } from '../page/views.ts';
import { sampleWith } from '../server/feed/samples.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';
import { type Cluster, type ClusterOptions, startCluster, until } from '../support/cluster.ts';
import { recordTruth, type Statement } from './cluster-truth.ts';

/** Records what the live page and `raftkv status` say while a real cluster changes, and judges each statement. */

const THREE = [1, 2, 3];
const FIVE = [1, 2, 3, 4, 5];
/** The interval between views, plus the time that a view waits for samples. */
const REFRESH_MS = 1_100;
/** How old the samples in a view can be, plus the longest delay before a node retries a connection. */
const VIEW_AGE_MS_MAX = 2_500;
const DATA_MB = 40;
/** Enough that a new node stays a learner for several views. */
const REPLAYED_MB = 20;
const HALF_MB = 'x'.repeat(500_000);
const WATCHERS_MAX = 16;

/** Runs in the browser, and reports the statements of every frame. */
const RECORDER = `
  let atMs = 0;
  window.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      this.addEventListener('cluster', ({ data }) => { atMs = JSON.parse(data).atMs; });
    }
  };
  let lanes = '';
  const requestFrame = requestAnimationFrame;
  window.requestAnimationFrame = (render) => requestFrame((time) => {
    render(time);
    if (document.body.dataset.tone === 'lost') return;
    const texts = (selector, read) => [...document.querySelectorAll(selector)].map(read);
    // The diagram shows a past moment, so its lanes count only when it is drawn.
    const drawn = texts('#lanes li:has(small:not(:empty))', (li) => li.firstChild.data + ': ' + li.lastChild.textContent);
    record(atMs, [
      ...texts('#title, #detail, #problems li, .incidents span, #journey-outage', (each) => each.textContent),
      ...texts('tbody th', ({ children }) => children[0].textContent + ': ' + children[1].textContent),
      ...texts('[data-kind=away]', ({ title }) => title + ' was down'),
      ...texts('#parts p', (each) => /With . of . votes/.exec(each.textContent)?.[0] ?? ''),
      ...(drawn.join() === lanes ? [] : drawn),
    ].filter((text) => text !== ''));
    lanes = drawn.join();
  });`;

const urlOf = (cluster: Cluster, id: number) => `http://${cluster.node(id).host}:${cluster.node(id).adminPort}/`;

describe.skipIf(!hasBrowser)(`what the live page says (skipped without ${CHROMIUM})`, { timeout: 300_000 }, () => {
  let tab: Tab;
  beforeAll(async () => {
    tab = await openTab();
  });
  afterAll(() => tab?.close());

  /** Runs `scenario` on a new cluster, beside a loop of `raftkv status`, and then judges all that was said. */
  async function watch(options: ClusterOptions, scenario: (cluster: Cluster, log: StatementLog) => Promise<void>) {
    const cluster = await startCluster(options);
    const log = new StatementLog(cluster, tab);
    const truth = recordTruth(cluster, FIVE.slice(0, cluster.nodes.length + (options.spares ?? 0)));
    onTestFailed(() => console.log(log.said(/./).join('\n')));
    let isOver = false;
    const statusLoop = (async () => {
      for (; !isOver; await sleep(100)) await log.recordStatus();
    })();
    try {
      await scenario(cluster, log);
    } finally {
      isOver = true;
      await Promise.all([statusLoop, log.closePages()]);
      await truth.stop();
      await cluster.stop();
    }
    expect(truth.findFalse(log.statements)).toEqual([]);
  }

  it('is true while two nodes wait, and one joins by snapshot and is removed', () =>
    watch({ spares: 2, settings: { snapshotLogBytes: 1024 * 1024 } }, async (cluster, log) => {
      await storeData(cluster);
      await Promise.all([cluster.start(4), cluster.start(5)]);
      const leader = await cluster.leader();
      for (const id of [leader, 4, 5]) await log.open(id);
      await log.untilSaid([4], /^Node 4 is not a member\.$/);
      expect.soft((await cluster.command('member', 'add', '4')).stdout).not.toContain('start it with');
      await log.untilSaid([leader, 4], /^All 4 nodes are serving/);
      expect.soft((await cluster.status(4))?.firstLogIndex).toBeGreaterThan(1);
      await cluster.command('member', 'remove', '4');
      await cluster.ended(4);
      await log.untilSaid([leader], /^All 3 nodes are serving/);
    }));

  it.each(['with', 'without'])('calls a node that was started %s --join not a member while another is added', (flag) =>
    watch({ spares: 2 }, async (cluster, log) => {
      const client = await cluster.connect(await cluster.leader());
      for (let i = 0; i < REPLAYED_MB * 2; i++) await client.set(`key-${i}`, HALF_MB);
      for (const id of [4, 5]) copyFileSync(cluster.operatorFile, join(cluster.folder, `cluster-${id}.json`));
      await Promise.all([4, 5].map((id) => cluster.start(id, flag === 'with')));
      for (const id of [4, 5]) await log.open(id);
      await log.untilSaid([0, 4, 5], /^Node 5: not a member$/);
      await log.untilSaid([4, 5], /^Node . is not a member\.$/);
      const sinceMs = Date.now();
      await cluster.command('member', 'add', '4');
      await log.untilSaid([4], /^All 4 nodes are serving/);
      await log.untilRefreshed([4, 5]);
      // For a moment, node 4 has no connections at all, because it reconnects with the id of its new cluster.
      expect.soft(log.said(/^Node 5(:| is) (?!not a member|not known yet|not connected)/, sinceMs)).toEqual([]);
    }),
  );

  it('is true while the leader is killed and restarted, and the majority is lost', () =>
    watch({}, async (cluster, log) => {
      for (const id of THREE) await log.open(id);
      const killed = await cluster.leader();
      await cluster.kill(killed);
      const survivors = THREE.filter((id) => id !== killed);
      await log.untilSaid(survivors, /^2 of 3 nodes are serving/);
      await cluster.start(killed);
      await log.untilSaid(THREE, /^All 3 nodes are serving/);
      await log.untilSaid(THREE, new RegExp(`${killed}.* was down$`));

      const leader = await cluster.leader();
      await Promise.all(THREE.filter((id) => id !== leader).map((id) => cluster.kill(id)));
      await log.untilSaid([leader], /^There is no leader/);
      await log.untilSaid([leader], /cannot be reached/);
    }));

  it('blames the lost majority, not the leader, after both followers were paused', () =>
    watch({ quickElections: true }, async (cluster, log) => {
      for (const id of THREE) await log.open(id);
      const leader = await cluster.leader();
      const followers = await cluster.followers();
      for (const id of followers) cluster.pause(id);
      await log.untilSaid([leader], /cannot be reached/);
      await until('the leader to drop its connections', async () =>
        (await cluster.status(leader))?.peersConnected.length === 0 ? true : undefined,
      );
      for (const id of followers) cluster.resume(id);
      await log.untilSaid(THREE, /^All 3 nodes are serving/);
      await log.untilSaid(THREE, new RegExp(`because node ${leader} lost contact`));
    }));

  it('is true when loaded from a follower of five that is restarting', () =>
    watch({ nodes: 5 }, async (cluster, log) => {
      // The nodes with higher ids dial this one, each after its own delay.
      const [follower = 0] = await cluster.followers();
      for (let i = 0; i < 3; i++) {
        const page = await log.newPage(follower);
        await cluster.kill(follower);
        const started = cluster.start(follower);
        await until('the page', () => page.goto(urlOf(cluster, follower)).catch(() => undefined));
        await started;
        await log.untilSaid([follower], /^All 5 nodes are serving/);
        await log.untilRefreshed([follower]);
        await log.closePages();
      }
    }));

  it('counts the votes of five nodes, of which two leaders are removed', () =>
    watch({ nodes: 5 }, async (cluster, log) => {
      for (const remaining of [4, 3]) {
        const leader = await cluster.leader();
        await cluster.command('member', 'remove', String(leader));
        await cluster.ended(leader);
        const next = await cluster.leader(leader);
        await log.open(next);
        await log.untilSaid([next], new RegExp(`^All ${remaining} nodes are serving`));
        await log.untilSaid([next], /^With . of . votes/);
        await log.closePages();
      }
    }));

  it('shows the downtime of every node after all were restarted, as an upper bound', () =>
    watch({}, async (cluster, log) => {
      const leader = await cluster.leader();
      const page = await log.open(leader);
      // The page recognizes a restart by a shorter uptime.
      await sleep(10_000);
      await Promise.all(THREE.map((id) => cluster.kill(id, 'SIGTERM')));
      await page.getByRole('heading', { name: `Node ${leader} is not responding.` }).waitFor();
      await Promise.all(THREE.map((id) => cluster.start(id)));
      await log.untilSaid([leader], /^All 3 nodes are serving/);
      await log.untilRefreshed([leader]);
      expect.soft(await page.getByText(/^Node . for up to .* in total$/).count()).toBe(3);
    }));

  describe('on a single node', () => {
    let cluster: Cluster;
    beforeAll(async () => {
      cluster = await startCluster({ nodes: 1 });
    });
    afterAll(() => cluster?.stop());

    async function newPage(): Promise<Page> {
      const page = await tab.browser.newPage();
      onTestFinished(() => page.close());
      return page;
    }
    const eventOf = (view: object) => ({
      contentType: 'text/event-stream',
      body: `event: cluster\ndata: ${JSON.stringify(view)}\n\n`,
    });

    /** Opens a page whose feed the test supplies. `send` resolves once the view is drawn. */
    async function openFedPage() {
      const page = await newPage();
      // Keeps the stream open, because a page that is disconnected draws nothing.
      await page.addInitScript(`window.EventSource = class extends EventTarget {
        constructor() {
          super();
          window.deliver = (data) => this.dispatchEvent(new MessageEvent('cluster', { data }));
        }
      }`);
      await page.goto(urlOf(cluster, 1));
      const deliver = (view: object) => page.evaluate(`deliver(${JSON.stringify(JSON.stringify(view))})`);
      async function send(view: object): Promise<void> {
        await deliver(view);
        await page.evaluate('new Promise(requestAnimationFrame)');
      }
      return { page, deliver, send };
    }

    /** Returns a view in which the nodes follow `leader` in `term`, and still have `traces`. */
    function viewAfter(term: number, leader: number, traces: ReturnType<typeof failover>[], clusterId = '01') {
      const nodes = THREE.map((id) => ({
        sample: sampleWith({ term, leader, electionSteps: traces.flatMap((each) => each.get(id) ?? []) }),
      }));
      return viewWith({ term, leader, clusterId }, nodes);
    }
    const electionOn = (page: Page) => page.locator('#election').innerText();

    it('keeps the last election after its winner has restarted and forgotten it', async () => {
      const { page, send } = await openFedPage();
      await send(viewAfter(16, 3, [failover(0), splitVote(9_000)]));
      await send(viewAfter(16, 3, [failover(0)]));
      expect(await electionOn(page)).toMatch(/^The last election.*started term 16/s);
    });

    it('does not call an election the last if a later one cannot be drawn', async () => {
      const { page, send } = await openFedPage();
      await send(viewAfter(16, 3, [failover(0)]));
      expect(await electionOn(page)).toMatch(/^An earlier election.*started term 15/s);
    });

    it('forgets the past of a cluster that was started over', async () => {
      const { page, deliver, send } = await openFedPage();
      await send(viewAfter(16, 3, [splitVote(0)]));
      const next = viewAfter(15, 2, [failover(9_000)], '02');
      await Promise.all([page.waitForEvent('load'), deliver(next)]);
      await send(next);
      expect(await electionOn(page)).toMatch(/^The last election.*started term 15/s);
    });

    it('shows no term and no commit index while it knows only nodes without data', async () => {
      const { page, send } = await openFedPage();
      const sample = sampleWith({ role: 'uninitialized', leader: null, term: 0, commitIndex: 0 });
      await send(viewWith({ voters: [], leader: null, term: 0 }, [{ sample }]));
      expect(await page.locator('#term, #committed').allTextContents()).toEqual(['–', '–']);
    });

    it('names the cause if the node has too many watchers, and recovers', async () => {
      const streams = Array.from({ length: WATCHERS_MAX }, () => get(`${urlOf(cluster, 1)}events`, { agent: false }));
      const closeStreams = () => streams.map((stream) => stream.on('error', () => {}).destroy());
      onTestFinished(() => void closeStreams());
      await Promise.all(streams.map((stream) => new Promise((resolve) => stream.once('response', resolve))));
      const page = await newPage();
      await page.goto(urlOf(cluster, 1));
      await page.getByText(/^Too many clients are watching .* Try another node\./).waitFor();
      expect(await page.locator('#nodes').isVisible()).toBe(false);
      closeStreams();
      await page.getByRole('heading', { name: 'Node 1 is the leader.' }).waitFor();
      expect(await page.locator('#nodes').isVisible()).toBe(true);
    });

    it('shows no data once access is denied', async () => {
      const page = await newPage();
      const denial = { status: 403, json: { error: 'this user may not monitor', remedy: '' } };
      await page.route('**/events', (route) => route.fulfill(denial));
      const view = viewWith({}, [{ sample: sampleWith({ role: 'leader' }) }]);
      await page.route('**/events', (route) => route.fulfill(eventOf(view)), { times: 1 });
      await page.goto(urlOf(cluster, 1));
      await page.getByText(/^This user may not monitor\./).waitFor();
      expect(await page.locator('body').innerText()).not.toMatch(/Node 1|demo|Committed/i);
    });

    it('marks the request rates from before a node restarted', async () => {
      const point = { reads: 100, writes: 0, readDurations: [], writeDurations: [], lagEntries: null, away: [] };
      const nodes = [5, 5, 2].map((length) => {
        const points = Array.from({ length }, () => ({ ...point, items: 0, storeBytes: 0, ready: true }));
        return { sample: sampleWith({ past: { stepMs: 10_000, newestMs: 10_000, points } }) };
      });
      const { page, send } = await openFedPage();
      await send(viewWith({ atMs: 1_000_000 }, nodes));
      const strip = page.locator('.strip', { hasText: 'Requests not counted' });
      await strip.getByText(/^Node 3 for .* in total$/).waitFor();
      await page.getByRole('slider').fill('-30');
      expect(await page.getByRole('slider').getAttribute('aria-valuetext')).toMatch(
        /reads 20, .*not counting the requests of node 3$/,
      );
    });

    it('does not take the election after a restart for the transfer that the shutdown began', async () => {
      const transfer = { kind: 'transfer', node: 2, term: 4, reason: 'shutdown', atMs: 1_000, ageMs: 9_000 };
      const elections = [{ atMs: 9_000, term: 5, leader: 2 }];
      const electionSteps = [tracedElection(8_900, 5, 2, '0 asked 2 5')];
      const view = viewWith({ atMs: 10_000, leader: 2 }, [
        { sample: sampleWith({ leader: 2, elections, incidents: [transfer] }) },
        { sample: sampleWith({ role: 'leader', leader: 2, elections, electionSteps }) },
      ]);
      const { page, send } = await openFedPage();
      await send(view);
      await page.locator('.incidents span').first().waitFor();
      expect(await page.locator('.incidents span').allTextContents()).toEqual([
        'Node 2 was elected leader for term 5.',
        'Node 1 tried to transfer leadership to node 2, because node 1 was shutting down.',
      ]);
    });
  });
});

class StatementLog {
  readonly statements: Statement[] = [];
  readonly #cluster: Cluster;
  readonly #tab: Tab;
  readonly #pages: Page[] = [];

  constructor(cluster: Cluster, tab: Tab) {
    this.#cluster = cluster;
    this.#tab = tab;
  }

  /** Returns a blank page whose statements count as those of node `id`. */
  async newPage(id: number): Promise<Page> {
    const page = await this.#tab.browser.newPage();
    this.#pages.push(page);
    await page.exposeFunction('record', (toMs: number, texts: string[]) => {
      this.statements.push(...texts.map((text) => ({ page: id, fromMs: toMs - VIEW_AGE_MS_MAX, toMs, text })));
    });
    await page.addInitScript(RECORDER);
    return page;
  }

  async open(id: number): Promise<Page> {
    const page = await this.newPage(id);
    await page.goto(urlOf(this.#cluster, id));
    await this.untilSaid([id], /./);
    return page;
  }

  async closePages(): Promise<void> {
    await Promise.all(this.#pages.splice(0).map((page) => page.close()));
  }

  /** Records the roles in the table, the line about the leader, and the health problems. */
  async recordStatus(): Promise<void> {
    const fromMs = Date.now();
    const { stdout } = await this.#cluster.command('status');
    const roles = [...stdout.matchAll(/^(\d) +\S+ +(\w.*?) {2}/gm)].map(([, id, role]) => `Node ${id}: ${role}`);
    const texts = [...roles, ...(stdout.match(/^Cluster test.*|(?<=^Health problem: ).*/gm) ?? [])];
    this.statements.push(...texts.map((text) => ({ page: 0, fromMs, toMs: Date.now(), text })));
  }

  /** Returns the distinct statements that match `pattern`, from the views built after `sinceMs`. */
  said(pattern: RegExp, sinceMs = 0): string[] {
    const matching = this.statements.filter(({ toMs, text }) => toMs > sinceMs && pattern.test(text));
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

/** Stores more than a log segment, so that the leader drops its first entries, and a new node needs a snapshot. */
async function storeData(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  const client = await cluster.connect(leader);
  const hasCompacted = async () => ((await cluster.status(leader))?.firstLogIndex ?? 0) > 1;
  for (let i = 0; i < DATA_MB * 2 || !(await hasCompacted()); i++)
    await client.set(`key-${i % (DATA_MB * 2)}`, HALF_MB);
}

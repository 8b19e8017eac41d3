import { rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { expect, it, onTestFinished, vi } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { openTab } from '../support/browser.ts';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { makeDiskFolder } from '../support/disk-folder.ts';
import { runCommand } from '../support/node-process.ts';

/** `RAFTKV_SCREENSHOTS=1` captures the README's live page. Its caption states this rate and downtime. */
const REQUESTS_PER_SECOND = 2_000;
const DOWNTIME_MS = 10_000;
/** Before the kill and after the restart, so that the outage is in the middle of the charts. */
const STEADY_MS = 40_000;
/** The load must outlast the screenshot, because `bench` then deletes its keys. */
const BENCH_SECONDS = 105;
const RUN_MS_MAX = 300_000;
/** Taller than the picture, so that nothing has to scroll. */
const VIEWPORT = { width: 1280, height: 2000 };
const BOTTOM_MARGIN_PIXELS = 24;

it.runIf(process.env['RAFTKV_SCREENSHOTS'] === '1')(
  'captures the live page of a real cluster whose leader is killed under load',
  { timeout: RUN_MS_MAX },
  async () => {
    const tab = await openTab();
    onTestFinished(() => tab.close());
    const cluster = await startDefaultCluster();
    const load = ['--rate', `${REQUESTS_PER_SECOND}`, '--seconds', `${BENCH_SECONDS}`];
    const bench = runCommand(['bench', ...load, '--config', cluster.operatorFile], [], undefined, RUN_MS_MAX);
    const [follower = 0] = await cluster.followers();
    const { host, adminPort } = cluster.node(follower);
    await tab.open(`http://${host}:${adminPort}/`, VIEWPORT);
    await tab.page.getByRole('link', { name: 'Data', exact: true }).waitFor();

    await sleep(STEADY_MS);
    const leader = await cluster.leader();
    await cluster.kill(leader, 'SIGKILL');
    await sleep(DOWNTIME_MS);
    await cluster.start(leader);
    await sleep(STEADY_MS);

    await tab.page.getByText('All 3 nodes are serving.').waitFor();
    expect(await tab.page.locator('.incidents').innerText()).toContain(`the connection to node ${leader} was lost`);
    const picture = await capture(tab.page);
    expect(await Promise.race([bench, 'still running'])).toBe('still running');
    writeFileSync(packageFile('docs/images/live-page-light.png'), picture);
    // The exit code is 1 if the killed node had requests in flight.
    const { stdout, stderr } = await bench;
    console.log(stdout + stderr);
  },
);

/** Other tests tune the timeouts and keep their data in memory, which would falsify the failover time and latencies. */
async function startDefaultCluster(): Promise<Cluster> {
  const folder = makeDiskFolder();
  vi.stubEnv('TMPDIR', folder);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const settings = { cluster: 'demo', requestTimeoutMs: undefined, walSegmentBytes: undefined };
  const cluster = await startCluster({ quickElections: true, httpOrigins: [], settings });
  onTestFinished(() => cluster.stop());
  return cluster;
}

/** Captures the page down to the end of the charts. */
async function capture(page: Page): Promise<Buffer> {
  await page.emulateMedia({ colorScheme: 'light', reducedMotion: 'reduce' });
  const bottom = await page.evaluate<number>('document.querySelector("#strips").getBoundingClientRect().bottom');
  return page.screenshot({ clip: { x: 0, y: 0, width: VIEWPORT.width, height: bottom + BOTTOM_MARGIN_PIXELS } });
}

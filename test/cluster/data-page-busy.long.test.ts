import { spawnSync } from 'node:child_process';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { startCluster, untilHighestLevel } from '../support/cluster.ts';
import { basicAuth } from '../support/users.ts';
import { type DataSite, field, follow, press, see, startDataSite, textOf } from './data-page.ts';

const hasPhp = spawnSync('php', ['-r', 'new Memcached();']).status === 0;
const API = /\/(items|locks|transactions|whoami)/;

describe.skipIf(!hasBrowser)(`the data page on a busy store (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  const transact = (operations: object[]) => site.api.post('/transactions', { data: { operations } });
  const beforeEachWrite = (page: Page, action: () => Promise<unknown>) =>
    page.route('**/transactions?*', (route) => action().then(() => route.continue()));

  async function startPlainCluster() {
    const cluster = await startCluster({ nodes: 1, httpOrigins: [site.origin] });
    onTestFinished(() => cluster.stop());
    await untilHighestLevel(cluster);
    return { node: cluster.node(1), origin: `http://127.0.0.1:${cluster.node(1).httpPort}` };
  }

  it('answers Ctrl+Enter during a conflict with a visible warning, not with "Saved"', async () => {
    await site.set('config:app', 'line\n'.repeat(30));
    const page = await site.open('#key=config:app');
    await page.setViewportSize({ width: 1366, height: 700 });
    for (const key of ['a', 'Control+Enter']) await field(page).press(key);
    await see(page, 'Saved config:app.');
    await field(page).press('b');
    expect(await page.getByRole('status').textContent()).toBe('');
    await site.set('config:app', 'theirs');
    await field(page).press('Control+Enter');
    await see(page, 'Nothing was changed');
    // Unlike `press`, this does not scroll, so it misses a button that is covered or off screen.
    const box = await page.locator('button:enabled', { hasText: 'Overwrite' }).boundingBox();
    await page.mouse.click((box?.x ?? 0) + 5, (box?.y ?? 0) + 5);
    await see(page, 'Saved config:app.');
    expect((await site.get('config:app'))?.value).toMatch(/^abline/);
  });

  it.each([
    ['Set TTL', expect.closeTo(3600, -3)],
    ['Never', null],
  ])('changes only the expiration with "%s" while the stock falls', async (button, ttl) => {
    await site.set('stock:milk', '100', { ttl: 900 });
    const page = await site.open('#key=stock:milk');
    await press(page, button);
    let stock = 100;
    await beforeEachWrite(page, () => transact([{ op: 'set', key: 'stock:milk', value: `${--stock}`, keepTtl: true }]));
    await press(page, 'Save');
    await see(page, 'Saved stock:milk.');
    expect(await site.get('stock:milk')).toMatchObject({ value: `${stock}`, ttl });
  });

  it('resets and deletes a counter that changes before every write', async () => {
    await site.set('rate:ada', '1898', { ttl: 900 });
    const increment = () => transact([{ op: 'incr', key: 'rate:ada' }]);
    const page = await site.open('#key=rate:ada');
    await beforeEachWrite(page, increment);
    await field(page).press('Control+a');
    await increment();
    await see(page, 'A newer value is stored');
    await page.keyboard.type('0');
    await press(page, 'Overwrite with my version');
    await see(page, /^Saved rate:ada.*raftkv undo/);
    expect(await site.get('rate:ada')).toMatchObject({ value: '0', ttl: expect.any(Number) });
    for (const name of ['Delete', 'Delete item', 'Delete anyway']) await press(page, name);
    await see(page, 'Deleted rate:ada.');
    expect(await site.get('rate:ada')).toBeUndefined();
  });

  it('asks for an expiration before it recreates an item that has expired', async () => {
    await site.set('otp', 'old', { ttl: 900 });
    const page = await site.open('#key=otp');
    await field(page).fill('typed');
    await transact([{ op: 'touch', key: 'otp', ttl: 1 }]);
    await press(page, 'Recreate with my version');
    await see(page, 'Choose an expiration before');
    for (const name of ['Set TTL', 'Recreate with my version']) await press(page, name);
    await see(page, 'Saved otp.');
    expect(await site.get('otp')).toMatchObject({ value: 'typed', ttl: expect.closeTo(3600, -3) });
  });

  it.each(['request', 'response'])('writes nothing to another cluster after a tunnel has lost the %s', async (lost) => {
    const production = await startPlainCluster();
    const page = await site.open(`#view=new&prefix=${lost}`);
    await field(page).fill('on');
    let isSwitched = false;
    await page.route(API, async (route) => {
      const url = route.request().url();
      if (isSwitched)
        return route.fulfill({ response: await route.fetch({ url: url.replace(site.origin, production.origin) }) });
      if (!url.includes('/transactions')) return route.continue();
      if (lost === 'response') await route.fetch({ headers: basicAuth('ops') });
      isSwitched = true;
      return route.abort('connectionreset');
    });
    await press(page, 'Create');
    await see(page, /outcome is unknown.*another cluster/);
    await see(page, 'Wrong cluster');
    await press(page, 'Create');
    await see(page, /refused.*another cluster/);
    expect((await site.api.get(`${production.origin}/items/${lost}`)).status()).toBe(404);
    expect(await textOf(page)).toBe('on');
    await page.unrouteAll({ behavior: 'wait' });
    await see(page, /^Live$/);
  });

  it.skipIf(!hasPhp)("replaces a value that PHP has compressed (skipped without PHP's memcached)", async () => {
    const { node, origin } = await startPlainCluster();
    const php = (code: string) =>
      `${spawnSync('php', ['-r', `$m = new Memcached(); $m->addServer('127.0.0.1', ${node.clientPort}); ${code}`]).stdout}`;
    php(`$m->set('hours', str_repeat('Open all day ', 200));`);
    const page = await site.open(`${origin}/data#key=hours`);
    await field(page).fill('Closed today');
    await press(page, 'Save');
    await see(page, 'an application can crash');
    await press(page, 'Save with flags 0');
    await see(page, 'Saved hours.');
    expect(php(`echo $m->get('hours');`)).toBe('Closed today');
    await press(page, 'Undo');
    await see(page, 'Undid');
    expect(php(`echo strlen($m->get('hours'));`)).toBe('2600');
  });

  it("finds a key by its middle among 50,000, in each of a user's prefixes", async () => {
    for (let batch = 0; batch < 50; batch++)
      await transact(Array.from({ length: 1000 }, (_, i) => ({ op: 'set', key: `shop:${batch}-${i}:x`, value: '' })));
    for (const key of ['billing:cart:1', 'config:cart:max', 'shop:9:cart:7']) await site.set(key, '');
    const page = await site.open('', 'shop');
    const firstResult = see(page, 'config:cart:max');
    await page.route('**/items?prefix=shop*', (route) => firstResult.then(() => route.continue()));
    await page.getByLabel('Prefix').fill('*:cart:*');
    await see(page, 'shop:9:cart:7');
    expect(await page.locator('.rows bdi').allTextContents()).toEqual(['config:cart:max', 'shop:9:cart:7']);
    await page.getByLabel('Prefix').fill('9:cart');
    await follow(page, 'Search for *9:cart*');
    await see(page, '1 shown');
  });

  it('finds text far down a value, and keeps that line in view when a conflict appears', async () => {
    await site.set('long', `${'line\n'.repeat(500)}needle`);
    const page = await site.open('#key=long');
    await field(page).press('Control+f');
    await page.keyboard.type('needle');
    for (const key of ['Enter', 'Escape', 'x']) await page.keyboard.press(key);
    await site.set('long', 'theirs');
    await see(page, 'Your version');
    const overflow = async () => {
      const line = await field(page).getByText('x', { exact: true }).boundingBox();
      return Number(line?.y) - Number((await page.locator('.value footer').boundingBox())?.y);
    };
    await expect.poll(overflow).toBeLessThan(0);
  });

  it('says so if an overwrite replaces a newer value than it has shown', async () => {
    await site.set('unseen', 'old');
    const page = await site.open('#key=unseen');
    await field(page).fill('mine');
    await site.set('unseen', 'shown');
    let write: Promise<unknown> | undefined;
    await beforeEachWrite(page, () => (write ??= site.set('unseen', 'newer')));
    await press(page, 'Overwrite with my version');
    await see(page, 'Saved unseen. It replaced a newer value');
  });

  it('takes the number that is typed right after "Set TTL"', async () => {
    await site.set('typed-ttl', 'a');
    const page = await site.open('#key=typed-ttl');
    await press(page, 'Set TTL');
    await page.keyboard.type('90000\n');
    await see(page, 'Saved typed-ttl.');
    expect((await site.get('typed-ttl'))?.ttl).toBeCloseTo(90_000, -3);
  });

  it('keeps what is typed during a save', async () => {
    await site.set('slow', '');
    const page = await site.open('#key=slow');
    await beforeEachWrite(page, () => page.keyboard.type('b'));
    for (const key of ['a', 'Control+Enter']) await field(page).press(key);
    await see(page, 'the one on screen is not');
    expect([await textOf(page), (await site.get('slow'))?.value]).toEqual(['ab', 'a']);
  });

  it("does not let Ctrl+Z revert another client's write", async () => {
    await site.set('history', 'old');
    const page = await site.open('#key=history');
    await field(page).waitFor();
    await site.set('history', 'new');
    await expect.poll(() => textOf(page)).toBe('new');
    await field(page).press('Control+z');
    expect(await textOf(page)).toBe('new');
  });
});

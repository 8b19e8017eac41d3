import type { BrowserContextOptions, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';
import { button, centerOf } from './data-page-mouse.ts';

/** Lists, dialogs and Undo, while another client adds and removes rows. */

const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true, isMobile: true };

const rowsOf = (page: Page) => page.locator('.results :is(li, tbody tr)');
const rowOf = (page: Page, key: string) => rowsOf(page).filter({ has: page.locator(`[title^="${key}"]`) });
const lockRowOf = (page: Page, key: string) => rowsOf(page).filter({ hasText: key });
const breakOf = (page: Page, key: string) => lockRowOf(page, key).getByRole('button');
const questionOf = (page: Page) => page.locator('dialog h2').allTextContents();
const fragmentOf = (page: Page) => page.evaluate<string>('decodeURIComponent(location.hash)');
const boxesOf = async (rows: Locator) => Promise.all((await rows.all()).map((row) => row.boundingBox()));
const numbered = (start: string, length: number) => Array.from({ length }, (_, i) => `${start}${100 + i}`);

/** A poll starts only after the previous one has been rendered, and the first may predate the caller's writes. */
async function untilPolled(page: Page) {
  for (let polls = 0; polls < 2; polls++) await page.waitForRequest(/\/(items|locks)\?prefix=[^&]*&limit=/);
}

async function pointAt(target: Locator) {
  const point = await centerOf(target);
  await target.page().mouse.move(point.x, point.y);
  return point;
}

describe.skipIf(!hasBrowser)(`the data page, while rows come and go (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let folders = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  /** Opens a list of its own, in which `@` stands for the prefix. Every item is a lock, so it is in every list. */
  async function open(address: string, names: string[], device?: BrowserContextOptions) {
    const prefix = `list${++folders}:`;
    async function change(added: string[], removed: string[] = [], label = 'web-1') {
      const operations = [
        ...added.map((name) => ({ op: 'set', key: prefix + name, value: lockValue(label), ttl: 3600 })),
        ...removed.map((name) => ({ op: 'delete', key: prefix + name })),
      ];
      expect((await site.api.post('/transactions', { data: { operations } })).ok()).toBe(true);
    }
    await change(names);
    const page = await site.open(address.replace('@', prefix), 'ops', device);
    await see(page, /^\d+ shown$/);
    return { page, prefix, change };
  }

  const LOCKS = '#view=locks&prefix=@';

  describe('with a mouse', () => {
    it('asks to break the lock that is pointed at, whichever others come and go', async () => {
      const { page, prefix, change } = await open(LOCKS, ['b', 'd', 'f']);
      const { x, y } = await pointAt(breakOf(page, `${prefix}d`));
      for (const [added, removed] of [
        [['a'], []],
        [[], ['a', 'b']],
        [['b', 'c'], ['f']],
      ]) {
        await change(added ?? [], removed);
        await untilPolled(page);
        await page.mouse.click(x, y);
        expect(await questionOf(page)).toEqual([`Break ${prefix}d?`]);
        await page.keyboard.press('Escape');
      }
    });

    it.each([
      ['items', '#prefix=@', '', 'key'],
      ['folders', '#prefix=@', ':x', 'prefix'],
      ['search results', '#match=@*', '', 'key'],
    ])('holds %s, counts the new rows, and catches up when the pointer leaves', async (_, address, end, target) => {
      const { page, prefix, change } = await open(address, [`b${end}`, `d${end}`, `f${end}`]);
      const { x, y } = await pointAt(rowOf(page, `${prefix}d`));
      await change([`a${end}`, `c${end}`], [`f${end}`]);
      await untilPolled(page);
      expect(await page.locator('.rows a:hover').getAttribute('title')).toMatch(`${prefix}d`);
      await see(page, '2 new rows');
      expect(await rowOf(page, `${prefix}f`).textContent()).toContain('gone');
      await page.mouse.move(0, 0);
      await see(page, '4 shown');
      expect(await rowOf(page, `${prefix}f`).count()).toBe(0);
      await page.mouse.click(x, y);
      expect(await fragmentOf(page)).toContain(`${target}=${prefix}b`);
    });

    it.each([
      ['an item', '#prefix=@'],
      ['a lock', LOCKS],
    ])('ignores clicks on %s that is gone, until it is back', async (_, address) => {
      const { page, prefix, change } = await open(address, ['a', 'b']);
      const row = rowsOf(page).first();
      const points = [await pointAt(row.locator('a')), await pointAt(row.locator('a, button').last())];
      const fragment = await fragmentOf(page);
      await change([], ['a']);
      await untilPolled(page);
      for (const { x, y } of points) await page.mouse.click(x, y);
      expect({ fragment: await fragmentOf(page), asked: await questionOf(page) }).toEqual({ fragment, asked: [] });
      expect(await row.textContent()).toMatch(/gone/i);
      await change(['a']);
      await row.locator('a[href]').click();
      expect(await fragmentOf(page)).toBe(`#key=${prefix}a`);
    });

    it.each([
      [LOCKS, 1280, 'a very long label'],
      [LOCKS, 390, 'a very long label'],
      ['#prefix=@', 390, 'KiB'],
    ])('updates values in place in %s at %i px', async (address, width, shown) => {
      const names = [18, 22, 26, 30].map((length) => 'n'.repeat(length));
      const { page, change } = await open(address, names, { viewport: { width, height: 844 } });
      await pointAt(rowsOf(page).last());
      const boxes = await boxesOf(page.locator('.results :is(li, tr, button)'));
      await change(names.slice(0, 1), names.slice(1, 3), 'a very long label '.repeat(shown === 'KiB' ? 200 : 10));
      await change(['a']);
      await see(page, shown);
      await untilPolled(page);
      expect(await boxesOf(page.locator('.results :is(li, tr, button)'))).toEqual(boxes);
    });

    it('keeps the rows in place when it warns that they are out of date', async () => {
      const { page } = await open(LOCKS, ['a', 'b']);
      await pointAt(rowsOf(page).first());
      const boxes = await boxesOf(rowsOf(page));
      await page.route('**/locks?*', (route) => route.abort());
      await see(page, 'may be out of date');
      expect(await boxesOf(rowsOf(page))).toEqual(boxes);
    });

    it.each([
      ['an item', '#prefix=@', /^n199 .*left/],
      ['a lock', LOCKS, /web-2/],
    ])('keeps updating %s that new rows have pushed to the next page, until it is gone', async (_, address, text) => {
      const { page, change } = await open(address, numbered('n', 100));
      const row = rowsOf(page).last();
      await row.hover();
      const before = await row.textContent();
      await change(['a']);
      await change(['n199'], [], 'web-2 with a longer label');
      await untilPolled(page);
      await see(page, '1 new row');
      expect(await row.textContent()).toMatch(text);
      expect(await row.textContent()).not.toBe(before);
      expect(await row.locator('button:disabled').count()).toBe(0);
      await change([], ['n199']);
      await row.getByText(/gone/i).waitFor();
      expect(await row.locator('a[href], button:enabled').count()).toBe(0);
    });

    it('catches up when the pointer leaves, although Escape has put the focus on a row', async () => {
      const { page, prefix, change } = await open(LOCKS, ['b', 'd']);
      await breakOf(page, `${prefix}b`).click();
      await page.keyboard.press('Escape');
      await pointAt(lockRowOf(page, `${prefix}d`));
      await page.mouse.move(0, 0);
      await change(['a']);
      await untilPolled(page);
      expect(await rowsOf(page).count()).toBe(3);
    });

    it('offers to catch up while a key press holds the list', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['b']);
      await rowOf(page, `${prefix}b`).click();
      await page.mouse.move(0, 0);
      await page.keyboard.press('Shift');
      await change(['a']);
      await button(page, 'Show 1 new row').click();
      await see(page, '2 shown');
    });

    it.each([1280, 840, 390])("shows the whole of a lock's holder at %i px", async (width) => {
      const { page, change } = await open(LOCKS, ['a'], { viewport: { width, height: 844 } });
      await change(['a'], [], 'billing-worker-7d9f8c6b5d-x2k4q.prod.internal:41233');
      await see(page, ':41233');
      const clipped = `[...document.querySelectorAll('.holder, .holder *')].filter(
        (each) => each.scrollWidth > each.clientWidth || each.scrollHeight > each.clientHeight).length`;
      expect(await page.evaluate(clipped)).toBe(0);
    });
  });

  describe('with a keyboard', () => {
    it('moves to the next row on screen, past one that is gone, and catches up when the focus leaves', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['b', 'd', 'f']);
      for (const key of ['/', 'ArrowDown']) await page.keyboard.press(key);
      await change(['a', 'c'], ['b', 'd']);
      await untilPolled(page);
      await page.keyboard.press('ArrowDown');
      expect(await fragmentOf(page)).toBe(`#key=${prefix}f`);
      await see(page, '2 new rows');
      await page.keyboard.press('/');
      await expect.poll(() => page.locator('.rows bdi').allTextContents()).toEqual(['a', 'c', 'f']);
    });

    it('breaks no lock when the focused one is gone, and continues from its row', async () => {
      const { page, prefix, change } = await open(LOCKS, ['b', 'd']);
      for (const key of ['/', 'Tab', 'Tab']) await page.keyboard.press(key);
      await change(['c'], ['b']);
      await untilPolled(page);
      await page.keyboard.press('Enter');
      expect(await questionOf(page)).toEqual([]);
      for (const key of ['Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
      expect(await questionOf(page)).toEqual([`Break ${prefix}d?`]);
    });
  });

  describe('with a touch screen', () => {
    it('holds the rows before the first touch, and catches up on request', async () => {
      const { page, prefix, change } = await open(LOCKS, ['b', 'd'], PHONE);
      const { x, y } = await centerOf(breakOf(page, `${prefix}d`));
      await change(['a']);
      await untilPolled(page);
      await page.touchscreen.tap(x, y);
      await expect.poll(() => questionOf(page)).toEqual([`Break ${prefix}d?`]);
      await button(page, 'Cancel').tap();
      await button(page, 'Show 1 new row').tap();
      await see(page, '3 shown');
      await change([], ['a']);
      await button(page, 'Update the list').tap();
      await see(page, '2 shown');
    });

    it('says that more than a page of rows is waiting, on a button that covers no breadcrumb', async () => {
      const { page, change } = await open('#prefix=@users:profiles:eu:1:', ['users:profiles:eu:1:z'], PHONE);
      const boxes = await boxesOf(rowsOf(page));
      for (const start of ['a', 'b']) await change(numbered(`users:profiles:eu:1:${start}`, 100));
      await untilPolled(page);
      const catchUp = page.locator('.summary button');
      const [crumbs, box] = await Promise.all([page.locator('.breadcrumbs').boundingBox(), catchUp.boundingBox()]);
      expect.soft(await catchUp.textContent()).toBe('Show 100+ new rows');
      expect(box?.x).toBeGreaterThanOrEqual((crumbs?.x ?? 0) + (crumbs?.width ?? 0));
      expect(await boxesOf(rowsOf(page))).toEqual(boxes);
    });

    it('shows the item that the user has created, and holds the rows again', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['b'], {
        ...PHONE,
        viewport: { width: 1024, height: 768 },
      });
      await page.getByRole('link', { name: 'New item' }).tap();
      await field(page, 'Key').fill(`${prefix}mine`);
      await page.getByRole('button', { name: /^(Create|Save)/ }).tap();
      await expect.poll(() => fragmentOf(page), { timeout: 60_000 }).toBe(`#key=${prefix}mine`);
      await untilPolled(page);
      expect(await page.locator('.rows bdi').allTextContents()).toEqual(['b', 'mine']);
      await change(['a']);
      await button(page, 'Show 1 new row').waitFor();
    });

    it('catches up while an item hides the list', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['b'], PHONE);
      await rowOf(page, `${prefix}b`).tap();
      await see(page, 'This is a lock');
      await change(['a']);
      await untilPolled(page);
      await page.getByRole('link', { name: 'Back to the list' }).tap();
      await see(page, '2 shown');
    });

    it('starts the next page after the rows on screen, and so skips none that are waiting', async () => {
      const names = numbered('n', 103);
      const { page, change } = await open('#prefix=@', names, PHONE);
      await change([], ['n100']);
      await button(page, 'Show 1 new row').waitFor();
      await button(page, 'Next page').tap();
      await see(page, '3 shown');
    });
  });

  describe("the browser's Back", () => {
    it('closes the question about an item', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['lock']);
      for (const name of ['one', 'two']) await site.set(prefix + name, `value ${name}`);
      await untilPolled(page);
      for (const name of ['one', 'two']) {
        await rowOf(page, prefix + name).click();
        await see(page, `value ${name}`);
      }
      await press(page, 'Delete');
      await change(['a'], ['lock']);
      await page.goBack();
      await see(page, 'value one');
      expect(await questionOf(page)).toEqual([]);
      expect(await site.get(`${prefix}two`)).toBeDefined();
    });

    it('closes the question about a lock', async () => {
      const { page, prefix, change } = await open('#prefix=@', ['b']);
      await follow(page, 'Locks');
      await page.getByLabel('Prefix', { exact: true }).fill(prefix);
      await see(page, /^1 shown$/);
      await breakOf(page, `${prefix}b`).click();
      await change(['a']);
      await page.goBack();
      await see(page, 'Select a key');
      expect(await questionOf(page)).toEqual([]);
    });
  });

  it('keeps what was typed after a save through Undo, and saves it without a conflict', async () => {
    const { page, prefix, change } = await open('#prefix=@', ['lock']);
    await site.set(`${prefix}mine`, 'first');
    await rowOf(page, `${prefix}mine`).click();
    await field(page).fill('second');
    await press(page, 'Save');
    await see(page, /^Saved/);
    await field(page).fill('third');
    await change(['a'], ['lock']);
    await press(page, `Undo saving ${prefix}mine`);
    await see(page, /^Undid/);
    expect({
      warnings: await page.getByRole('alert').allTextContents(),
      shown: await textOf(page),
      stored: (await site.get(`${prefix}mine`))?.value,
    }).toEqual({ warnings: [], shown: 'third', stored: 'first' });
    await press(page, 'Save');
    await see(page, /^Saved/);
    expect((await site.get(`${prefix}mine`))?.value).toBe('third');
  });
});

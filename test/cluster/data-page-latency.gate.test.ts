import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, follow, press, see, startDataSite, textOf } from './data-page.ts';
import { button, clickRepeatedly, resumeClock, stopClock } from './data-page-mouse.ts';
import { slowDown, WRITES } from './data-page-network.ts';

/** A user who is faster than the network. Each test has a folder of its own. */

const LONG = { tags: ['long'] };

const row = (page: Page, key: string) => page.getByTitle(key, { exact: true });
const search = (page: Page) => page.getByRole('searchbox');
const statusOf = (page: Page) => page.getByRole('status').textContent();
const fragmentOf = (page: Page) => page.evaluate<string>('location.hash');
const focusOf = (page: Page) => page.evaluate<string>('document.activeElement.textContent');
const firstRowOf = (page: Page) => page.locator('.rows a').first().getAttribute('title');

async function type(page: Page, text: string) {
  await field(page).click();
  await page.keyboard.type(text);
}

/** Whether a button is still disabled after the moment for which any new one is. The page's own timers fire first. */
async function staysDisabled(target: Locator) {
  await target.waitFor();
  await target.page().evaluate('new Promise((resolve) => setTimeout(resolve, 700))');
  return target.isDisabled();
}

async function openItem(page: Page, key: string) {
  await row(page, key).click();
  await page.getByRole('heading', { name: key }).waitFor();
  await field(page).waitFor();
}

describe.skipIf(!hasBrowser)(`the data page on a slow network (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  async function open(address: string, keys: string[] = [], user = 'ops') {
    const operations = keys.map((key) => ({ op: 'set', key, value: '' }));
    if (keys.length > 0) await site.api.post('/transactions', { data: { operations } });
    const page = await site.open(address, user);
    return { page, ...(await slowDown(page)) };
  }

  const numbered = (prefix: string, length: number) => Array.from({ length }, (_, i) => `${prefix}${100 + i}`);

  describe('during the creation of an item', () => {
    async function create(key: string) {
      const { page, hold } = await open('#view=new');
      const release = hold(WRITES);
      await field(page, 'Key').click();
      await page.keyboard.type(key);
      await type(page, 'one');
      const sent = page.waitForRequest(WRITES);
      await page.keyboard.press('Control+Enter');
      await sent;
      return { page, release };
    }

    it('New item opens an empty form, which keeps what is typed before and after the write ends', async () => {
      const { page, release } = await create('create:first');
      await follow(page, 'New item');
      await page.keyboard.type('create:sec');
      release();
      await see(page, 'Saved create:first.');
      expect(await fragmentOf(page)).toBe('#view=new');
      await page.keyboard.type('ond\ntwo');
      await page.keyboard.press('Control+Enter');
      await see(page, 'Saved create:second.');
      expect(await site.get('create:first')).toMatchObject({ value: 'one' });
      expect(await site.get('create:second')).toMatchObject({ value: 'two' });
    });

    it('New item keeps the first draft if its write fails, and typing does not hide the failure', LONG, async () => {
      const { page, release } = await create('fail:first');
      await follow(page, 'New item');
      await site.set('fail:first', 'theirs');
      release();
      await see(page, 'fail:first already exists');
      await page.keyboard.type('next');
      expect(await field(page, 'Key').inputValue()).toBe('next');
      expect(await statusOf(page)).toContain('fail:first already exists');
      await follow(page, 'fail:first');
      await press(page, 'Overwrite with my version');
      await see(page, 'Saved fail:first.');
      expect(await site.get('fail:first')).toMatchObject({ value: 'one' });
    });

    it('a search keeps its text and the focus', LONG, async () => {
      const { page, release } = await create('aside:first');
      await search(page).click();
      await page.keyboard.type('else');
      release();
      await page.getByRole('heading', { name: 'aside:first' }).waitFor();
      await page.keyboard.type('where');
      expect(await search(page).inputValue()).toBe('elsewhere');
    });
  });

  describe('a click', () => {
    it('on Undo acts 270 ms after one that came while Undo was disabled', async () => {
      const { page } = await open('#key=undo:a', ['undo:a']);
      await type(page, 'mine');
      await stopClock(page);
      await page.keyboard.press('Control+Enter');
      await clickRepeatedly(button(page, 'Undo'), 270, async () => {
        expect(await statusOf(page)).toBe('Saved undo:a.');
        await resumeClock(page);
        await expect
          .poll(() => page.evaluate('getComputedStyle(document.querySelector(".status .writes")).opacity'))
          .toBe('1');
      });
      expect(await statusOf(page)).toMatch(/^(Writing|Undid)/);
      await see(page, 'Undid');
      expect(await site.get('undo:a')).toMatchObject({ value: '' });
    });

    it('opens a folder every 250 ms, in a long series on one spot', async () => {
      const folders = Array.from({ length: 7 }, (_, depth) => `walk:${'in:'.repeat(depth + 1)}`);
      const { page } = await open('#prefix=walk:', [`walk:${'in:'.repeat(8)}item`]);
      const steps = folders.map((folder) => async () => {
        expect(await fragmentOf(page)).toBe(`#prefix=${folder}`);
        await row(page, `${folder}in:`).waitFor();
      });
      await clickRepeatedly(row(page, 'walk:in:'), 250, ...steps);
    });

    it('does not reach Dismiss as the second half of a double click on Stop waiting', LONG, async () => {
      const { page } = await open('#key=stop:a', ['stop:a']);
      await page.route(WRITES, (route) => route.abort());
      await type(page, 'mine');
      await press(page, 'Save');
      await stopClock(page);
      await clickRepeatedly(button(page, 'Stop waiting'), 150, () => see(page, 'The outcome is unknown'));
      expect(await button(page, 'Dismiss').isDisabled()).toBe(true);
      expect(await statusOf(page)).toContain('The outcome is unknown');
      await resumeClock(page);
      await press(page, 'Dismiss');
      expect(await statusOf(page)).toBe('');
    });
  });

  describe('during the save of another item', () => {
    async function saveAndLeave(folder: string) {
      const [a, b] = [`${folder}:a`, `${folder}:b`];
      const { page, hold } = await open(`#key=${a}`, [a, b]);
      const release = hold(WRITES);
      await type(page, 'first');
      await page.keyboard.press('Control+Enter');
      await openItem(page, b);
      await type(page, 'second');
      return { page, release, a, b };
    }

    it('Overwrite and Recreate are disabled, and act afterward', async () => {
      const { page, release, b } = await saveAndLeave('busy');
      await site.set(b, 'theirs');
      expect(await staysDisabled(button(page, 'Overwrite with my version'))).toBe(true);
      await site.api.delete(`/items/${b}`);
      expect(await staysDisabled(button(page, 'Recreate with my version'))).toBe(true);
      release();
      await press(page, 'Recreate with my version');
      await see(page, `Saved ${b}.`);
      expect(await site.get(b)).toMatchObject({ value: 'second' });
    });

    it('typing changes nothing in the notice, and Undo names its item', async () => {
      const { page, release, a } = await saveAndLeave('notice');
      release();
      await button(page, 'Dismiss').waitFor();
      expect(await statusOf(page)).toBe(`Saved ${a}.`);
      expect(await page.getByRole('button', { name: 'Undo' }).textContent()).toBe(`Undo saving ${a}`);
      expect(await textOf(page)).toBe('second');
    });

    it('a question about that item does not take the keyboard', LONG, async () => {
      const { page, release, a } = await saveAndLeave('question');
      await site.set(a, '', { flags: 4 });
      release();
      await see(page, /encoded/);
      await page.keyboard.type(' half');
      expect(await textOf(page)).toBe('second half');
      expect(await statusOf(page)).toContain(`A client library has encoded ${a}`);
    });
  });

  describe('a page of a large folder', () => {
    it('returns after Back and a reload, with the same first key although others write', async () => {
      const { page } = await open('#prefix=large:', [...numbered('large:', 320), 'large:sub:item']);
      for (const first of ['large:200', 'large:300', 'large:400']) {
        await press(page, 'Next page');
        await row(page, first).waitFor();
      }
      await row(page, 'large:sub:').click();
      await row(page, 'large:sub:item').waitFor();
      await site.set('large:000', '');
      await page.goBack();
      await row(page, 'large:sub:item').waitFor({ state: 'detached' });
      expect(await firstRowOf(page)).toBe('large:sub:');
      await openItem(page, 'large:400');
      await page.reload();
      await row(page, 'large:400').waitFor();
      expect(await page.getByRole('listitem').count()).toBe(21);
      await press(page, 'Previous page');
      await row(page, 'large:300').waitFor();
      expect(await firstRowOf(page)).toBe('large:300');
    });

    it("continues from one of a user's prefixes to the next", LONG, async () => {
      const keys = [...numbered('config:x', 100), ...numbered('shop:x', 101)];
      const { page } = await open('#match=*:x*', keys, 'shop');
      for (const first of ['shop:x100', 'shop:x200']) {
        await press(page, 'Next page');
        await row(page, first).waitFor();
        await page.reload();
        expect(await firstRowOf(page)).toBe(first);
      }
    });

    it('gives the focus back to a button that was disabled while the page loaded', LONG, async () => {
      const { page, hold } = await open('#prefix=focus:', numbered('focus:', 201));
      await button(page, 'Next page').focus();
      const release = hold(/from=/);
      await page.keyboard.press('Enter');
      await page.locator('button:disabled', { hasText: 'Next page' }).waitFor();
      release();
      await expect.poll(() => focusOf(page)).toBe('Next page');
      await page.keyboard.press('Enter');
      await row(page, 'focus:300').waitFor();
      await page.keyboard.press('Tab');
      expect(await focusOf(page)).toBe('Previous page');
    });
  });

  describe('a search', () => {
    it('gives way to a folder that is clicked before it has started', async () => {
      const { page } = await open('#prefix=race:', ['race:folder:item']);
      await row(page, 'race:folder:').waitFor();
      await page.clock.install({ time: 0 });
      await page.clock.pauseAt(3_600_000);
      await search(page).click();
      await page.keyboard.type('x');
      await row(page, 'race:folder:').click();
      await page.clock.runFor(1000);
      await page.clock.resume();
      expect(await fragmentOf(page)).toBe('#prefix=race:folder:');
      await row(page, 'race:folder:item').waitFor();
      expect(await search(page).inputValue()).toBe('race:folder:');
    });

    it('does not open its first result after the user has clicked New item', LONG, async () => {
      const { page, hold } = await open('', ['entered:item']);
      const release = hold(/prefix=entered/);
      await search(page).click();
      await page.keyboard.type('entered:it\n');
      await follow(page, 'New item');
      release();
      await row(page, 'entered:item').waitFor();
      expect(await fragmentOf(page)).toContain('view=new');
    });

    it.each([
      ['a prefix', '', ''],
      ['a pattern', '', '*'],
      ['locks', '#view=locks', ''],
    ])('for %s of 300 characters says that it is too long, and the page stays live', async (_, address, start) => {
      const { page } = await open(address);
      await search(page).click();
      await page.keyboard.insertText(start + 'x'.repeat(300));
      await see(page, /too long|Not live/);
      expect(await page.locator('.connection').textContent()).toBe('Live');
      expect(await page.locator('.note').textContent()).toBe('This search is too long. A key has at most 250 bytes.');
    });
  });
});

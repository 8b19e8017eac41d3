import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { basicAuth } from '../support/users.ts';
import { type DataSite, field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';
import { button, centerOf, clickAtOnce, clickRepeatedly, resumeClock, stopClock } from './data-page-mouse.ts';

/** Double clicks, buttons that move, Enter and dropped files: input that must not write what the user did not mean. */

const doubleClick = (target: Locator, between: () => Promise<unknown>) => clickRepeatedly(target, 150, between);

const looksDisabled = (target: Locator) =>
  target.evaluate((element) => Number(element.ownerDocument.defaultView?.getComputedStyle(element).opacity) < 1);

type Box = Awaited<ReturnType<Locator['boundingBox']>>;

function overlap(one: Box, other: Box): boolean {
  if (!one || !other) throw new Error('The element is not visible');
  const isBefore = (a: typeof one, b: typeof one) => a.x + a.width <= b.x || a.y + a.height <= b.y;
  return !isBefore(one, other) && !isBefore(other, one);
}

const PHONE = { width: 390, height: 844 };
const LAPTOP = { width: 1280, height: 720 };
const LONG_KEY = 'shop:customers:europe:germany:berlin:cart:10042';

/** Clicks where the button is, as a user who aimed at something else would, and expects the page to start no write. */
async function expectStrayClickIgnored(target: Locator) {
  const page = target.page();
  await target.scrollIntoViewIfNeeded();
  const status = await page.getByRole('status').last().textContent();
  expect(await looksDisabled(target)).toBe(true);
  await clickAtOnce(target);
  expect(await page.getByRole('status').last().textContent()).toBe(status);
}

describe.skipIf(!hasBrowser)(`input on the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let names = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  async function open(value: string | Buffer, user = 'ops') {
    const key = `shop:${++names}`;
    await site.set(key, value);
    const page = await site.open(`#key=${key}`, user);
    await field(page).waitFor();
    return { page, key };
  }

  async function openNew(key = `new${++names}`) {
    const page = await site.open('');
    await follow(page, 'New item');
    await field(page, 'Key').fill(key);
    return { page, key };
  }

  async function save(page: Page, key: string) {
    await field(page).press('Control+Enter');
    await see(page, /^Saved/);
    return (await site.api.get(`/items/${key}`)).body();
  }

  describe('a double click', () => {
    it('switches Formatted off and on again', async () => {
      const { page } = await open('{"a":1}');
      await doubleClick(button(page, 'Formatted'), () => see(page, '{"a":1}'));
      expect(await textOf(page)).toBe('{\n  "a": 1\n}');
    });

    it('leaves the focus where one click puts it', async () => {
      const { page } = await open('value');
      await doubleClick(button(page, 'Set TTL'), () => field(page, 'TTL in seconds').waitFor());
      await page.keyboard.type('60');
      expect(await field(page, 'TTL in seconds').inputValue()).toBe('60');
    });

    it('on New item leaves the focus in the Key field', async () => {
      const page = await site.open('');
      await doubleClick(page.getByRole('link', { name: 'New item' }), () => field(page, 'Key').waitFor());
      await page.keyboard.type('typed');
      expect(await field(page, 'Key').inputValue()).toBe('typed');
    });

    it('selects a word, and counts twice on the Next button of the search', async () => {
      const { page } = await open('word x x x');
      await field(page).dblclick({ position: { x: 20, y: 15 } });
      await page.keyboard.type('new');
      await page.keyboard.press('Control+f');
      await page.keyboard.type('x');
      await button(page, 'Next').dblclick();
      await press(page, 'Close');
      await page.keyboard.type('y');
      expect(await textOf(page)).toBe('new x y x');
    });
  });

  it('shows Undo after a deletion without scrolling, in a low window', async () => {
    const { page } = await open('value');
    await page.setViewportSize({ width: 844, height: 340 });
    await press(page, 'Delete');
    await press(page, 'Delete item');
    const undo = page.getByRole('button', { name: /^Undo/ });
    await undo.waitFor();
    await page.evaluate('scrollTo(0, 0)');
    const box = await undo.boundingBox();
    expect(box && box.y + box.height).toBeLessThanOrEqual(340);
  });

  describe('a button that writes', () => {
    it.each([
      { width: 844, height: 340 },
      { width: 320, height: 568 },
    ])('ignores a click when a conflict has just brought it, at $width x $height', async (size) => {
      const { page, key } = await open('first');
      await page.setViewportSize(size);
      await field(page).fill('mine');
      await stopClock(page);
      await site.set(key, 'theirs');
      await expectStrayClickIgnored(button(page, 'Overwrite with my version'));
      expect((await site.get(key))?.value).toBe('theirs');
      await resumeClock(page);
      await press(page, 'Overwrite with my version');
      await see(page, /^Saved/);
    });

    it('ignores a click when it has just moved, but not its shortcut', async () => {
      const { page, key } = await open('first');
      await page.setViewportSize({ width: 844, height: 340 });
      await field(page).fill('mine');
      await button(page, 'Save').click({ trial: true });
      await stopClock(page);
      await site.set(key, 'theirs');
      await see(page, 'Stored version');
      await expectStrayClickIgnored(button(page, 'Save'));
      await page.keyboard.press('Control+Enter');
      await see(page, 'Nothing was changed');
    });

    it('ignores a click when a response has just brought it, and is not where Stop waiting was', async () => {
      const { page, key } = await open('first');
      await field(page).fill('second');
      await page.route('**/transactions?*', (route) => route.abort());
      await press(page, 'Save');
      const stopWaiting = await button(page, 'Stop waiting').boundingBox();
      await stopClock(page);
      await page.unrouteAll();
      expect(overlap(stopWaiting, await button(page, 'Undo').boundingBox())).toBe(false);
      await expectStrayClickIgnored(button(page, 'Undo'));
      expect((await site.get(key))?.value).toBe('second');
    });

    it.each([LAPTOP, PHONE])('does not take the place of Dismiss, at $width px', async (size) => {
      const { page, key } = await openNew();
      await page.setViewportSize(size);
      await press(page, 'Create');
      await page.getByRole('heading', { name: key }).waitFor();
      const [dismiss, { x, y }] = [
        await button(page, 'Dismiss').boundingBox(),
        await centerOf(button(page, 'Dismiss')),
      ];
      await page.mouse.click(x, y);
      const undo = page.getByRole('button', { name: key });
      await undo.click({ trial: true });
      expect(overlap(dismiss, await undo.boundingBox())).toBe(false);
      await page.mouse.click(x, y);
      expect(await page.getByRole('status').textContent()).toBe('');
      expect(await site.get(key)).toBeDefined();
    });

    it.each([LAPTOP, PHONE])('does not take the place of Create or Save, at $width px', async (size) => {
      const { page, key } = await openNew();
      await page.setViewportSize(size);
      async function isReplaced(clicked: string, by: string) {
        await button(page, clicked).click({ trial: true });
        const box = await button(page, clicked).boundingBox();
        await press(page, clicked);
        return overlap(box, await page.getByRole('button', { name: by }).boundingBox());
      }
      const afterCreate = await isReplaced('Create', 'Undo');
      await page.getByRole('heading', { name: key }).waitFor();
      await field(page).fill('mine');
      // Without polls, only the save finds the conflict.
      await page.evaluate('requestAnimationFrame = () => 0');
      await site.set(key, 'theirs');
      const afterConflict = await isReplaced('Save', 'Overwrite');
      expect({ afterCreate, afterConflict }).toEqual({ afterCreate: false, afterConflict: false });
    });

    it.each([
      ['Delete', 'Delete item', 'value', {}],
      ['Break', 'Break lock', lockValue('holder'), { ttl: 3600 }],
    ])('accepts a click at once when %s has opened its dialog', async (opener, action, value, fields) => {
      const key = `shop:${++names}`;
      await site.set(key, value, fields);
      const page = await site.open(`#key=${key}`);
      await stopClock(page);
      await press(page, opener);
      await clickAtOnce(button(page, action));
      await expect.poll(() => site.get(key)).toBeUndefined();
    });

    it('accepts a click at once when typing has moved it', async () => {
      await site.set(LONG_KEY, 'a');
      const page = await site.open(`#key=${LONG_KEY}`);
      await page.setViewportSize(PHONE);
      await field(page).press('b');
      await press(page, 'Save');
      await see(page, /^Saved/);
      await stopClock(page);
      await field(page).fill('c');
      await clickAtOnce(button(page, 'Save'));
      await expect.poll(async () => (await site.get(LONG_KEY))?.value).toBe('c');
    });

    it('is not where Break was, for any row of the locks', async () => {
      for (let i = 10; i < 22; i++) await site.set(`rows:${i}`, lockValue('holder'), { ttl: 3600 });
      const page = await site.open('#view=locks&prefix=rows:');
      await page.setViewportSize({ width: 560, height: 844 });
      await see(page, '12 shown');
      for (const opener of (await button(page, 'Break').all()).slice(2, 6)) {
        await opener.click();
        expect(overlap(await opener.boundingBox(), await button(page, 'Break lock').boundingBox())).toBe(false);
        await page.keyboard.press('Escape');
      }
    });

    it('is not where Delete item was, when the deletion needs a second confirmation', async () => {
      const { page, key } = await open('first');
      await press(page, 'Delete');
      await site.set(key, 'theirs');
      const first = await button(page, 'Delete item').boundingBox();
      await press(page, 'Delete item');
      expect(overlap(first, await button(page, 'Delete anyway').boundingBox())).toBe(false);
      await press(page, 'Delete anyway');
      await see(page, /^Deleted/);
    });

    it.each([LAPTOP, PHONE])('says that Undo deletes a new item, with its whole key, at $width px', async (size) => {
      const { page, key } = await openNew(`${LONG_KEY}:${size.width}`);
      await page.setViewportSize(size);
      await press(page, 'Create');
      await page.getByRole('heading', { name: key }).waitFor();
      const undo = page.getByRole('button', { name: /^Undo/ });
      const labels = [await undo.textContent()];
      await field(page).press('x');
      labels.push(await undo.textContent());
      const isCutOff = await undo.evaluate((element) => element.scrollWidth > element.clientWidth);
      expect({ labels, isCutOff }).toEqual({ labels: ['Undo and delete', `Undo and delete ${key}`], isCutOff: false });
      await undo.click();
      await expect.poll(() => site.get(key)).toBeUndefined();
    });

    it('does nothing while it is grayed out', async () => {
      const { page, key } = await open('first');
      await field(page).fill('second');
      await press(page, 'Save');
      await see(page, /^Saved/);
      await clickAtOnce(button(page, 'Save'));
      await page.keyboard.press('Control+Enter');
      expect(await page.getByRole('status').textContent()).toBe(`Saved ${key}.`);
    });
  });

  describe('a save', () => {
    /** Gives up on a write, which reaches the node afterwards. No poll can tell the page about it. */
    async function abandon(page: Page, action: string) {
      await page.route('**/transactions?*', (route) => route.abort());
      const sent = page.waitForRequest('**/transactions?*');
      await press(page, action);
      await press(page, 'Stop waiting');
      await see(page, 'The outcome is unknown');
      await page.evaluate('requestAnimationFrame = () => 0');
      await page.unrouteAll();
      const request = await sent;
      await page.route('**/transactions?*', async (route) => {
        await site.api.post(request.url(), { data: request.postData(), headers: basicAuth('ops') });
        await route.continue();
      });
    }

    it.each(['Create', 'Save'])('is recognized when %s is clicked again after Stop waiting', async (action) => {
      const { page, key } = await (action === 'Create' ? openNew() : open('first'));
      await field(page).fill('mine');
      await abandon(page, action);
      await page.evaluate(`{
        const status = document.querySelector('[role=status]');
        window.said = [];
        const observer = new MutationObserver(() => said.push(status.textContent));
        observer.observe(status, { subtree: true, childList: true, characterData: true });
      }`);
      await press(page, action);
      await see(page, /now has the edit|Nothing was changed/);
      expect(await page.evaluate('said.join()')).not.toContain('Nothing was changed');
      await page.getByRole('heading', { name: key }).waitFor();
      expect(await page.getByText(/Discard edit|Unsaved edits/).count()).toBe(0);
    });

    it('works with Ctrl+Enter after Esc has moved the focus to the list', async () => {
      const { page, key } = await open('first');
      await page.getByTitle(key, { exact: true }).waitFor();
      await field(page).fill('second');
      for (const name of ['Escape', 'Control+Enter']) await page.keyboard.press(name);
      await see(page, /^Saved/);
      expect(page.context().pages()).toHaveLength(1);
    });

    it.each([1_100_000, 2_000_000])('of %i bytes is refused with its size and the limit', async (bytes) => {
      const { page, key } = await open('x'.repeat(1_000_000));
      await field(page).press('Control+End');
      await page.keyboard.insertText('x'.repeat(bytes - 1_000_000));
      await page.keyboard.press('Control+Enter');
      await see(page, /Nothing was changed|not confirmed|refused/);
      const numbers = [bytes, 2 ** 20 - 59 - key.length].map((number) => number.toLocaleString('en-US'));
      expect(await page.getByRole('status').textContent()).toMatch(new RegExp(numbers.join('.*')));
    });

    it('names a key that looks like a command as it is', async () => {
      const { page, key } = await openNew('`raftkv undo`');
      await press(page, 'Create');
      await see(page, /^Saved/);
      expect(await page.getByRole('status').textContent()).toBe(`Saved ${key}.`);
    });
  });

  describe('a deletion', () => {
    async function openDeleted() {
      const { page, key } = await open('precious');
      await press(page, 'Delete');
      await press(page, 'Delete item');
      await see(page, /^Deleted/);
      return { page, key };
    }

    it('can be undone after Create in the untouched form', async () => {
      const { page, key } = await openDeleted();
      await button(page, 'Create').press('Enter');
      expect(await page.getByRole('status').textContent()).toBe(`Deleted ${key}.`);
      await press(page, 'Undo');
      await see(page, /^Undid/);
      expect((await site.get(key))?.value).toBe('precious');
    });

    it('can be undone after opening and editing another item', async () => {
      await site.set('shop:0', 'neighbor');
      const { page, key } = await openDeleted();
      await page.getByTitle('shop:0', { exact: true }).click();
      await see(page, 'neighbor');
      await field(page).fill('typed');
      expect(await page.getByRole('button', { name: 'Undo' }).allTextContents()).toEqual([`Undo deleting ${key}`]);
      await press(page, `Undo deleting ${key}`);
      await see(page, /^Undid/);
      expect({ shown: await textOf(page), stored: (await site.get(key))?.value }).toEqual({
        shown: 'typed',
        stored: 'precious',
      });
    });
  });

  it("does not take a folder's name as the key of a new item, unless it is typed", async () => {
    const page = await site.open('#prefix=d:');
    await follow(page, 'New item');
    await field(page).fill('value');
    await press(page, 'Create');
    await see(page, /^(Saved|Nothing was changed)/);
    expect(await site.get('d:')).toBeUndefined();
    for (const key of ['End', 'Backspace', ':', 'Enter']) await field(page, 'Key').press(key);
    await see(page, 'Saved d:.');
  });

  describe('Enter in a new item', () => {
    it.each(['Key', 'TTL in seconds', 'Flags'])(
      'moves from %s to a missing value, and otherwise saves',
      async (name) => {
        const { page, key } = await openNew();
        await press(page, 'Set TTL');
        await field(page, name).press('Enter');
        await page.keyboard.type('typed');
        expect({ shown: await textOf(page), stored: await site.get(key) }).toEqual({
          shown: 'typed',
          stored: undefined,
        });
        await field(page, name).press('Enter');
        await see(page, /^Saved/);
        expect((await site.get(key))?.value).toBe('typed');
      },
    );

    it.each(['Create', 'Control+Enter'])('leaves it to %s to store an empty value', async (way) => {
      const { page, key } = await openNew();
      await (way === 'Create' ? button(page, way).press('Enter') : page.keyboard.press(way));
      await see(page, /^Saved/);
      expect((await site.get(key))?.value).toBe('');
    });
  });

  describe('a dropped file', () => {
    const LATIN_1 = Buffer.from('Grüße, Zoë', 'latin1');

    /** Null stands for a folder. */
    async function drop(target: Locator, ...contents: (string | Buffer | null)[]) {
      const files = contents.map((content) => {
        const path = join(site.cluster.folder, `dropped${++names}`);
        if (content === null) mkdirSync(path);
        else writeFileSync(path, content);
        return path;
      });
      const session = await target.page().context().newCDPSession(target.page());
      const event = { ...(await centerOf(target)), data: { items: [], files, dragOperationsMask: 1 } };
      for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
        await session.send('Input.dispatchDragEvent', { type, ...event });
    }

    it.each([
      ['UTF-8', 'Grüße \\x41\n\tto you\n'],
      ['Latin-1', LATIN_1],
      ['every byte', Buffer.from(Array.from({ length: 256 }, (_, byte) => byte))],
      ['a byte order mark', '\ufeffa\n'],
      ['CRLF', 'a\r\nb\r\n'],
      ['a lone CR', 'a\rb\n'],
    ])('with %s is stored intact as a new item', async (_, content) => {
      const { page, key } = await openNew();
      await drop(field(page), content);
      await expect.poll(() => textOf(page)).not.toBe('');
      expect(await save(page, key)).toEqual(Buffer.from(content));
    });

    it('replaces a cleared value without inheriting its spacing or byte order mark', async () => {
      const { page, key } = await open('\ufeff{"a":1}');
      for (const name of ['Control+a', 'Delete']) await field(page).press(name);
      await drop(field(page), '{\n "b": 2\n}\n');
      await see(page, '"b"');
      expect(`${await save(page, key)}`).toBe('{\n "b": 2\n}\n');
    });

    it.each([
      ['text', 'old\n', 'né\nw\n'],
      ['text with CRLF', 'old\r\n', 'a\r\nb'],
      ['binary data', '\0', Buffer.concat([LATIN_1, Buffer.from('\\x41\r')])],
    ])('is inserted intact into %s', async (_, old, content) => {
      const { page, key } = await open(old);
      await drop(field(page), content);
      await see(page, 'Discard edit');
      expect(await save(page, key)).toEqual(Buffer.concat([Buffer.from(old), Buffer.from(content)]));
    });

    it.each([
      ['Latin-1 in text', 'old', [LATIN_1], 'would change'],
      ['CRLF in text with LF', 'old', ['a\r\nb'], 'would change'],
      ['LF in text with CRLF', 'old\r\n', ['\nb'], 'would change'],
      ['spacing that saving would remove', '{"a":1}', ['\n\n'], 'would change'],
      ['several files', '', ['a', 'b'], 'one file at a time'],
      ['more than any item holds', '', ['a'.repeat(8 * 1024 * 1024 + 1)], 'too large'],
      ['a folder', '', [null], 'cannot be read'],
    ])('is refused for %s', async (_, old, contents, reason) => {
      const { page } = await open(old);
      const shown = await textOf(page);
      await drop(field(page), ...contents);
      await see(page, reason);
      expect(await textOf(page)).toBe(shown);
    });

    it('is refused without hiding that a newer value is stored', async () => {
      const { page, key } = await open('old');
      await field(page).click();
      await site.set(key, 'theirs');
      await see(page, 'A newer value is stored');
      await drop(field(page), 'a'.repeat(8 * 1024 * 1024 + 1));
      await see(page, 'The file was not inserted');
      expect(await page.locator('.value small').textContent()).toMatch(/too large for an item\. A newer value/);
    });

    it('is refused for a read-only item', async () => {
      const { page } = await open('', 'dana');
      await drop(field(page), LATIN_1);
      await see(page, 'The value is read-only');
      expect(await textOf(page)).toBe('');
    });

    it('is refused beside the editor, which keeps its edit', async () => {
      const { page } = await open('old');
      await field(page).fill('mine');
      await drop(page.locator('h2'), 'file');
      await see(page, 'Drop it on the value');
      expect(await textOf(page)).toBe('mine');
    });
  });
});

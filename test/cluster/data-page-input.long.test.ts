import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';

/** Double clicks, buttons that move, Enter and dropped files: input that must not write what the user did not mean. */

const WIDTHS = [320, 360, 420, 520, 700, 832, 840, 1000, 1400];
const WRITES = /^(Save|Create|Undo|Delete|Break|Overwrite|Recreate|Keep flags)/;

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

async function centerOf(target: Locator) {
  await target.waitFor();
  const box = await target.boundingBox();
  if (!box) throw new Error('The element is not visible');
  return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
}

/** Lets the page finish reacting between the two clicks, so that the machine's speed does not matter. */
async function doubleClick(target: Locator, between: () => Promise<unknown>) {
  const { mouse } = target.page();
  const { x, y } = await centerOf(target);
  await mouse.click(x, y);
  await between();
  await mouse.down({ clickCount: 2 });
  await mouse.up({ clickCount: 2 });
}

interface Place {
  readonly name: string;
  readonly size: string;
  readonly box: { left: number; right: number; top: number; bottom: number };
}

/** The visible part of each button that can be clicked. */
const BUTTONS = `[...(document.querySelector('dialog') ?? document).querySelectorAll('button')].map((each) => {
  const { left, right, top, bottom } = each.getBoundingClientRect();
  const limit = each.closest('.item, .results')?.getBoundingClientRect().bottom ?? bottom;
  const box = { left, right, top, bottom: Math.min(bottom, limit) };
  return { name: each.textContent, size: innerWidth + 'x' + innerHeight, box };
})`;

async function placesOf(page: Page, heights = [720]): Promise<Place[]> {
  const places: Place[] = [];
  for (const height of heights)
    for (const width of WIDTHS) {
      await page.setViewportSize({ width, height });
      places.push(...(await page.evaluate<Place[]>(BUTTONS)));
    }
  return places;
}

const overlap = ({ box: a }: Place, { box: b }: Place) =>
  Math.min(a.right, b.right) > Math.max(a.left, b.left) && Math.min(a.bottom, b.bottom) > Math.max(a.top, b.top);
const roleOf = ({ name }: Place) => name.replace('Create', 'Save');

/** Names each button that writes and is now where a different button was. */
const takeovers = (before: Place[], after: Place[]) =>
  after
    .filter(({ name }) => WRITES.test(name))
    .flatMap((now) =>
      before
        .filter((old) => old.size === now.size && roleOf(old) !== roleOf(now) && overlap(old, now))
        .map((old) => `${now.name} replaces ${old.name} at ${now.size}`),
    );
const only = (places: Place[], ...names: string[]) => places.filter(({ name }) => names.includes(name));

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

  async function openNew() {
    const key = `new${++names}`;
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
    it('switches Formatted once', async () => {
      const { page } = await open('{"a":1}');
      await button(page, 'Formatted').dblclick();
      expect(await textOf(page)).toBe('{"a":1}');
    });

    it('leaves the focus where one click puts it', async () => {
      const { page } = await open('value');
      await doubleClick(button(page, 'Set TTL'), () => field(page, 'TTL in seconds').waitFor());
      await page.keyboard.type('60');
      expect(await field(page, 'TTL in seconds').inputValue()).toBe('60');
    });

    it('opens a folder, and not the row that takes its place', async () => {
      await site.set('tree:branch:leaf:item', '');
      const page = await site.open('#prefix=tree:');
      await doubleClick(page.getByRole('link', { name: 'branch:' }), () => see(page, 'leaf:'));
      expect(await page.evaluate('location.hash')).toMatch(/tree:branch:$/);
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

  describe('a button that writes', () => {
    it('never takes the place of another while an item is created, saved and restored', async () => {
      const { page, key } = await openNew();
      const screens: Place[][] = [];
      const record = async (text: string | RegExp) => {
        await see(page, text);
        screens.push(only(await placesOf(page), 'Create', 'Save', 'Delete', 'Undo', 'Dismiss', 'Stop waiting'));
      };
      await field(page).fill('first');
      await record('Create');
      await press(page, 'Create');
      await record(/^Delete$/);
      await press(page, 'Dismiss');
      await record('Undo');
      await field(page).fill('second');
      await page.route('**/transactions?*', (route) => route.abort());
      await press(page, 'Save');
      await record('Stop waiting');
      await page.unrouteAll();
      await record(`Saved ${key}`);
      await press(page, 'Undo');
      await record('Undid');
      await press(page, 'Dismiss');
      await record('Save');
      expect(screens.slice(1).flatMap((after, at) => takeovers(screens[at] ?? [], after))).toEqual([]);
    });

    it('never takes the place of Discard edit when another client creates the item again', async () => {
      const { page, key } = await open('first');
      await field(page).fill('mine');
      await site.api.post('/transactions', { data: { operations: [{ op: 'delete', key }] } });
      await see(page, 'This item was deleted');
      const before = only(await placesOf(page), 'Discard edit');
      await site.set(key, 'theirs');
      await button(page, 'Delete').waitFor();
      expect(takeovers(before, only(await placesOf(page), 'Delete'))).toEqual([]);
    });

    it('never takes the place of Save when a conflict appears, however low the window', async () => {
      const heights = [400, 440, 480, 520];
      const { page, key } = await open('first');
      await field(page).fill('mine');
      const before = await placesOf(page, heights);
      await site.set(key, 'theirs');
      await see(page, 'Stored version');
      expect(takeovers(only(before, 'Save'), await placesOf(page, heights))).toEqual([]);
    });

    it('never appears in a dialog in the place of the button that opened it', async () => {
      for (let at = 0; at < 5; at++) await site.set(`lock:${at}`, lockValue('holder'), { ttl: 3600 });
      const page = await site.open('');
      await page.setViewportSize({ width: 420, height: 720 });
      await follow(page, 'Locks');
      await see(page, 'lock:4');
      for (const height of [600, 660, 720])
        for (const at of [1, 2]) {
          await page.setViewportSize({ width: 420, height });
          const before = only(await page.evaluate<Place[]>(BUTTONS), 'Break').slice(at, at + 1);
          await button(page, 'Break').nth(at).click();
          await see(page, 'Break lock');
          expect(takeovers(before, await page.evaluate<Place[]>(BUTTONS))).toEqual([]);
          await press(page, 'Cancel');
        }
    });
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
      ['more than any item holds', '', ['a'.repeat(8 * 1024 * 1024 + 1)], 'at most 8'],
      ['a folder', '', [null], 'cannot be read'],
    ])('is refused for %s', async (_, old, contents, reason) => {
      const { page } = await open(old);
      const shown = await textOf(page);
      await drop(field(page), ...contents);
      await see(page, reason);
      expect(await textOf(page)).toBe(shown);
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

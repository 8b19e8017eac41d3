import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, follow, press, see, startDataSite, textOf } from './data-page.ts';
import { button } from './data-page-mouse.ts';

/** What the editor saves, how it searches, and what it does with the keyboard. */

const BINARY = Buffer.from([8, 1, 0xff, 0]);

async function save(page: Page) {
  await field(page).press('Control+Enter');
  await see(page, /^Saved/);
}

/** Selects the next match in the editor, and types over it. */
async function typeOver(page: Page, match: string, text: string) {
  await field(page).press('Control+f');
  await page.keyboard.type(match);
  for (const key of ['Enter', 'Escape']) await page.keyboard.press(key);
  await page.keyboard.type(text);
}

async function pasteOver(page: Page, text: string) {
  await page.context().grantPermissions(['clipboard-write']);
  await field(page).press('Control+a');
  await page.evaluate(`navigator.clipboard.writeText(${JSON.stringify(text)})`);
  await page.keyboard.press('Control+v');
  await expect.poll(() => textOf(page)).toBe(text);
}

describe.skipIf(!hasBrowser)(`the data page's editor (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let keys = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  async function open(value: string | Buffer) {
    const key = `item${++keys}`;
    await site.set(key, value);
    const page = await site.open(`#key=${key}`);
    await field(page).waitFor();
    const stored = async () => (await site.api.get(`/items/${key}`)).body();
    return { page, key, stored, storedText: async () => `${await stored()}` };
  }

  it('saves what it shows, and does nothing else, for Ctrl+Enter in every control of the form', async () => {
    const settingsOf = (edit: number) => ({ edit, newCheckout: false, maintenance: false });
    const { page, storedText } = await open(JSON.stringify(settingsOf(0)));
    const controls = page.locator('.editor').locator('input, button, [role=textbox]');
    for (let at = 0, count = 1; at < count; at++) {
      const typed = JSON.stringify(settingsOf(at + 1), null, 2);
      await field(page).fill(typed);
      await field(page).press('Control+f');
      await field(page, 'Find').pressSequentially('false');
      await page.keyboard.press('Enter');
      await page.getByRole('button', { name: 'Discard edit' }).waitFor();
      count = await controls.count();
      await controls.nth(at).press('Control+Enter');
      await see(page, /^Saved/);
      expect({ stored: await storedText(), shown: await textOf(page) }).toEqual({
        stored: JSON.stringify(settingsOf(at + 1)),
        shown: typed,
      });
    }
  });

  it.each(['h2', '.facts', '.editor small'])('saves for Ctrl+Enter after a click on %s', async (selector) => {
    const { page, storedText } = await open('{"a":1}');
    await field(page).fill('edited');
    await page.locator('.item').locator(selector).first().click();
    await page.keyboard.press('Control+Enter');
    await see(page, /^Saved/);
    expect(await storedText()).toBe('edited');
  });

  it.each([
    ['a\\nb', 'a\nb'],
    ['C:\\\\temp', 'C:\\temp'],
    ['\\t', '\t'],
  ])('finds %s literally', async (match, decoy) => {
    const { page } = await open(`${decoy} ${match}`);
    await typeOver(page, match, '#');
    expect(await textOf(page)).toBe(`${decoy} #`);
  });

  it('opens its search from anywhere on the page, except behind a question', async () => {
    const { page, key } = await open('text');
    const places = [page.getByRole('link', { name: key }), page.getByLabel('Prefix'), field(page, 'Flags')];
    for (const place of places) {
      await place.press('Control+f');
      expect(await field(page, 'Find').and(page.locator(':focus')).count()).toBe(1);
      await page.keyboard.press('Escape');
    }
    await press(page, 'Delete');
    await page.keyboard.press('Control+f');
    expect(await field(page, 'Find').count()).toBe(0);
  });

  it.each([
    ['json.dumps', '{"a": 17, "b": [1, {}], "c": "x, y:z"}'],
    ['jq -c', '{"a":17,"b":[1,{}],"c":"x, y:z"}\n'],
    ['a BOM and CRLF', '\ufeff{"a": 17, "b": [1, {}], "c": "x, y:z"}\r\n'],
    ['padded brackets', '{ "a" : 17, "b" : [ 1, { } ], "c" : "x, y:z" }'],
  ])('formats JSON with the spacing of %s, and keeps that spacing', async (_, value) => {
    const { page, storedText } = await open(value);
    expect(await textOf(page)).toBe(JSON.stringify({ a: 17, b: [1, {}], c: 'x, y:z' }, null, 2));
    await typeOver(page, '17', '180');
    await save(page);
    expect(await storedText()).toBe(value.replace('17', '180'));
  });

  it('formats irregularly spaced JSON on request, and keeps every space', async () => {
    const value = ' { "a" :\t17,"b":  [1 , { } ], "c":"x, y:z"}  \n\n';
    const { page, storedText } = await open(value);
    await press(page, 'Formatted');
    expect(await textOf(page)).toBe(JSON.stringify(JSON.parse(value), null, 2));
    await typeOver(page, '17', '180');
    await save(page);
    expect(await storedText()).toBe(value.replace('17', '180'));
  });

  it('shows a conflict over one-line JSON line by line', async () => {
    const value = `{${Array.from({ length: 200 }, (_, i) => `"key${i}": "v${i}."`).join(', ')}}\n`;
    const { page, key } = await open(value);
    await typeOver(page, 'v100.', 'mine');
    await site.set(key, value.replace('v101.', 'the\u00adirs'));
    await see(page, 'Your version');
    expect(await field(page, 'Difference').locator('del').allTextContents()).toEqual([
      '  "key100": "v100.",',
      '  "key101": "the\\xc2\\xadirs",',
    ]);
  });

  it('offers to format text that was just typed only if it is valid', async () => {
    const { page } = await open(' {"a" :1,  "b":2}');
    await button(page, 'Formatted').waitFor();
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 3_600_000);
    await field(page).fill('{"a":');
    await expect.poll(() => button(page, 'Formatted').isDisabled()).toBe(true);
    await field(page).fill('{"a":3}');
    await expect.poll(() => button(page, 'Formatted').isDisabled()).toBe(false);
  });

  it('offers to format JSON that has replaced other text', async () => {
    const { page } = await open('off');
    await field(page).fill('{"on": true}');
    await save(page);
    await press(page, 'Formatted');
    expect(await textOf(page)).toBe('{\n  "on": true\n}');
  });

  it.each(['{"a":17,"b":2}', '{"a": 17, "b": 2}\r\n'])('keeps %j on one line after saving a typo', async (value) => {
    const { page, storedText } = await open(value);
    await typeOver(page, '17', '18x');
    await save(page);
    expect(await storedText()).toBe(await textOf(page));
    await page.keyboard.press('Backspace');
    await save(page);
    expect(await storedText()).toBe(value.replace('17', '18'));
  });

  it.each([
    ['binary data', BINARY],
    ['JSON with a soft hyphen', '{"dir":"C:\\\\new","name":"co\u00adop"}'],
    ['CRLF', 'a\r\nb\r\n'],
    ['mixed line endings', 'a\r\nb\n\\x41'],
  ])('restores %s with Ctrl+Z after a replacement has been saved', async (_, value) => {
    const { page, stored, storedText } = await open(value);
    await pasteOver(page, 'off');
    await save(page);
    expect(await storedText()).toBe('off');
    await page.keyboard.press('Control+z');
    await save(page);
    expect(await stored()).toEqual(Buffer.from(value));
  });

  it.each([
    ['a soft hyphen', 'co\u00adop'],
    ['other invisible characters', 'a\u200b\u200f\u2060\u2028b'],
    ['control characters', '\x1b[31m\u202eabc\r'],
    ['binary data', BINARY],
  ])('keeps the backslashes of text that is pasted over %s', async (_, value) => {
    const { page, storedText } = await open(value);
    await pasteOver(page, '{"dir":"C:\\\\new"}');
    await save(page);
    expect(await storedText()).toBe('{"dir":"C:\\\\new"}');
  });

  it('marks invisible characters in text, and takes no typing for an escape', async () => {
    const value = 'a\u00ad\u200b\u200f\u2060\u2028\u{e0041}b';
    const { page, storedText } = await open(value);
    expect(await textOf(page)).toBe('a••••••b');
    await field(page).press('Control+End');
    await page.keyboard.type('\\x41');
    await save(page);
    expect(await storedText()).toBe(`${value}\\x41`);
  });

  it('does not let Ctrl+Z bring escapes into a value that has none', async () => {
    const { page, key } = await open(BINARY);
    await pasteOver(page, 'off');
    await site.set(key, 'off');
    await see(page, 'Your version');
    for (const name of ['Discard edit', 'Discard']) await press(page, name);
    await field(page).press('Control+z');
    expect(await textOf(page)).toBe('off');
  });

  it('asks before it discards an edit', async () => {
    const { page } = await open('stored');
    await field(page).fill('typed');
    for (const name of ['Discard edit', 'Cancel']) await press(page, name);
    expect(await textOf(page)).toBe('typed');
    for (const name of ['Discard edit', 'Discard']) await press(page, name);
    expect(await textOf(page)).toBe('stored');
  });

  it('replaces Undo with the command, once another client has written the item', async () => {
    const { page, key } = await open('41');
    for (const name of ['Delete', 'Delete item']) await press(page, name);
    await page.getByRole('button', { name: 'Undo' }).waitFor();
    await site.set(key, '1');
    await see(page, 'Another client has written it since');
    expect(await page.getByRole('button', { name: 'Undo' }).count()).toBe(0);
    await see(page, 'raftkv undo');
  });

  it.each(['f3a9', 'f3a*'])('leads a confined user from %s to a key, without reporting a denial', async (text) => {
    await site.set('shop:session:f3a9', '');
    const page = await site.open('', 'shop');
    await page.getByLabel('Prefix').fill(text);
    await see(page, 'Search for *f3a');
    expect(await page.locator('body').innerText()).not.toMatch(/access|log in/i);
    await follow(page, 'Search for *f3a');
    await see(page, 'shop:session:f3a9');
  });
});

import type { Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, press, see, startDataSite } from './data-page.ts';

/** The reader's place in a value, while another client writes it. */

const range = (length: number) => Array.from({ length }, (_, i) => i);
const jsonOf = (valueAt: (i: number) => unknown, length = 250) =>
  JSON.stringify(Object.fromEntries(range(length).map((i) => [`key${i}`, valueAt(i)])));
/** Some of these wrap, so their heights are unknown until they have been on screen. */
const LINES = range(400).map((i) => `key${i} ${'word '.repeat((i % 3) * 20)}`);

/** The editor scrolls in an animation frame, and the browser reports a new size only after that. */
async function untilDrawn(page: Page) {
  for (const _ of range(3)) await page.evaluate('new Promise(requestAnimationFrame)');
}

const scrollerOf = (editor: Locator) => editor.locator('..');

async function scroll(editor: Locator, pixels: number) {
  await scrollerOf(editor).evaluate((scroller, by) => scroller.scrollBy(0, by), pixels);
  await untilDrawn(editor.page());
  expect(await scrollerOf(editor).evaluate(({ scrollTop }) => scrollTop)).toBeGreaterThan(pixels / 2);
}

/** Returns the key on the first line that is in view, and that line's distance from the top. */
async function placeIn(editor: Locator) {
  await untilDrawn(editor.page());
  return scrollerOf(editor).evaluate((scroller) => {
    const { top } = scroller.getBoundingClientRect();
    const line = [...scroller.querySelectorAll('.cm-line')].find((each) => each.getBoundingClientRect().bottom > top);
    return { key: line?.textContent?.match(/key\d+/)?.[0], offset: (line?.getBoundingClientRect().top ?? 0) - top };
  });
}

async function expectPlace(editor: Locator, { key, offset }: Awaited<ReturnType<typeof placeIn>>) {
  expect(await placeIn(editor)).toEqual({ key, offset: expect.closeTo(offset, -1) });
}

describe.skipIf(!hasBrowser)(`the data page, while others write (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let keys = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  async function open(value: string) {
    const key = `item${++keys}`;
    await site.set(key, value);
    const page = await site.open(`#key=${key}`);
    await field(page).waitFor();
    async function write(next: string) {
      await site.set(key, next);
      const cas = page.locator('.facts dd').last();
      await expect.poll(() => cas.textContent()).toBe((await site.get(key))?.cas);
    }
    return { page, write };
  }

  it.each<[string, (version: number) => string]>([
    ['one digit changes', (version) => jsonOf((i) => (i === 3 ? version : 0))],
    ['every line changes', (version) => jsonOf((i) => (i * version) ** 2, 5000)],
    [
      'lines come and go around it',
      (version) => [...range([0, 9, 2][version] ?? 0), ...LINES, ...range(version * 3)].join('\n'),
    ],
    ['an escaped value changes', (version) => `${version}\0${LINES.join('\n')}${version}`],
    ['its only line changes', (version) => `${version}${LINES.join('')}${version}`],
  ])('keeps its place in a long value when %s', async (_, valueAt) => {
    const { page, write } = await open(valueAt(0));
    await scroll(field(page), 1210);
    const place = await placeIn(field(page));
    for (const version of [1, 2]) {
      await write(valueAt(version));
      await expectPlace(field(page), place);
    }
  });

  it('keeps the selection and the search', async () => {
    const { page, write } = await open('count 9 needle\nend');
    await field(page).press('Control+f');
    await page.keyboard.type('needle\n');
    await page.getByRole('heading', { level: 2 }).click();
    await write('new\ncount 10 needle\nend');
    expect(await field(page, 'Find').inputValue()).toBe('needle');
    await field(page, 'Find').press('Escape');
    await page.keyboard.type('x');
    await see(page, 'count 10 x');
  });

  it('keeps its place, away from the cursor, through a conflict, a save and Undo', async () => {
    const { page, write } = await open(jsonOf(() => 0));
    for (const key of ['ArrowDown', 'End', 'ArrowLeft', 'Backspace', '7']) await field(page).press(key);
    await scroll(field(page), 1210);
    const place = await placeIn(field(page));
    await write(jsonOf((i) => (i === 3 ? 1 : 0)));
    await see(page, 'Your version');
    await expectPlace(field(page), place);
    for (const [button, notice] of [
      ['Overwrite with my version', /^Saved/],
      ['Undo', /^Undid/],
    ] as const) {
      await press(page, button);
      await see(page, notice);
      await expectPlace(field(page), place);
    }
  });

  it('keeps its place in a difference, and the lines that were expanded', async () => {
    const theirs = (version: number) => jsonOf((i) => (i > 100 && i % 10 === 0 ? version : 0));
    const { page, write } = await open(jsonOf(() => 0));
    for (const key of ['ArrowDown', 'End', 'ArrowLeft', 'Backspace', '7']) await field(page).press(key);
    await write(theirs(1));
    const difference = field(page, 'Difference');
    await difference.getByText('107 unchanged lines').click();
    for (const [version, pixels] of [
      [2, 1210],
      [3, 1800],
    ] as const) {
      await scroll(difference, pixels);
      const place = await placeIn(difference);
      await write(theirs(version));
      await expectPlace(difference, place);
    }
  });
});

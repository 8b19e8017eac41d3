import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, press, see, startDataSite, textOf } from './data-page.ts';

const FAILURE = 'The difference could not be shown because of an error in this page. Your edit is kept.';

/** The parts of the browser that can be made to throw, each of which one stage of the difference view needs. */
const FAULTS = {
  comparing: `before(Math, 'sqrt', fault)`,
  mounting: `before(Element.prototype, 'attachShadow', fault)`,
  'starting a plugin': `beforeClass('cm-gutters', fault)`,
  drawing: `beforeClass('cm-deletedChunk', fault)`,
  closing: `before(Element.prototype, 'remove', (it) => it.querySelector('[aria-label=Difference]') && fault())`,
};

/** The stage throws until `isFaulty` is cleared. `faults` counts how often it has. */
const injectFault = (page: Page, stage: keyof typeof FAULTS) =>
  page.evaluate(`{
    Object.assign(window, { isFaulty: true, faults: 0 });
    const error = new Error('injected');
    const fault = () => { if (isFaulty) { faults++; throw error; } };
    const before = (owner, name, action) => {
      const method = owner[name];
      owner[name] = function (...args) { action(this, ...args); return method.apply(this, args); };
    };
    const beforeClass = (name, action) => {
      const property = Object.getOwnPropertyDescriptor(Element.prototype, 'className');
      before(property, 'set', (_, names) => names.includes(name) && action());
      Object.defineProperty(Element.prototype, 'className', property);
    };
    addEventListener('error', (event) => event.error === error && event.preventDefault());
    ${FAULTS[stage]};
  }`);

const linesOf = (length: number, lineAt: (index: number) => string) => Array.from({ length }, (_, i) => lineAt(i));
const shown = (page: Page, selector: string) => field(page, 'Difference').locator(selector).allTextContents();

describe.skipIf(!hasBrowser)(`the difference in a conflict on the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let keys = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  /** Opens a new item, and replaces its text without saving. */
  async function edit(text: string) {
    const key = `item${++keys}`;
    await site.set(key, 'first');
    const page = await site.open(`#key=${key}`);
    await field(page).fill(text);
    return { page, key };
  }

  async function expectOverwrite(page: Page, key: string, value: string) {
    await press(page, 'Overwrite with my version');
    await see(page, `Saved ${key}.`);
    expect((await site.get(key))?.value).toBe(value);
  }

  it('shows inserted lines that start inside a word', async () => {
    const [stored, mine] = ['error\nof 100 1\nand', 'false disabled\nserver error\nand\nhost disabled to null'];
    const { page, key } = await edit(mine);
    await site.set(key, stored);
    await expect.poll(() => shown(page, '.cm-changedLine')).toEqual(mine.split('\n'));
    expect(await shown(page, 'del')).toEqual(stored.split('\n'));
    await expectOverwrite(page, key, mine);
  });

  it('shows every line of a deleted block of thousands of lines', async () => {
    const deleted = linesOf(3000, (i) => `line ${i}`);
    const { page, key } = await edit('start\nend');
    await site.set(key, ['start', ...deleted, 'end'].join('\n'));
    await see(page, 'Your version');
    expect(await shown(page, 'del')).toEqual(deleted);
    expect(await shown(page, '.cm-deletedText')).toEqual(deleted);
  });

  it.each(['comparing', 'mounting', 'starting a plugin', 'drawing'] as const)(
    'keeps the editor and the buttons working after an error in %s',
    async (stage) => {
      const { page, key } = await edit('mine');
      await injectFault(page, stage);
      await site.set(key, 'theirs');
      await see(page, FAILURE);
      expect(await field(page, 'Difference').count()).toBe(0);
      for (const name of ['End', '!']) await field(page).press(name);
      await expectOverwrite(page, key, 'mine!');
    },
  );

  it('removes a difference that fails to update, and shows the next one', async () => {
    const { page, key } = await edit('mine');
    await site.set(key, 'second');
    await expect.poll(() => shown(page, '.cm-changedLine')).toEqual(['mine']);
    await injectFault(page, 'drawing');
    await site.set(key, 'third');
    await see(page, FAILURE);
    expect(await field(page, 'Difference').count()).toBe(0);
    await page.evaluate('isFaulty = false');
    await site.set(key, 'fourth');
    await expect.poll(() => shown(page, 'del')).toEqual(['fourth']);
    await expectOverwrite(page, key, 'mine');
  });

  it('removes a difference that fails to draw while it is scrolled', async () => {
    const valueWith = (word: string) => linesOf(600, (i) => (i % 3 === 0 ? `${word} ${i}` : `same ${i}`)).join('\n');
    const { page, key } = await edit(valueWith('mine'));
    await site.set(key, valueWith('theirs'));
    await expect.poll(() => shown(page, '.cm-changedLine')).toContain('mine 0');
    await field(page, 'Difference').scrollIntoViewIfNeeded();
    const scroller = await field(page, 'Difference').locator('..').elementHandle();
    await injectFault(page, 'drawing');
    await scroller?.evaluate((element) => element.scrollTo(0, element.scrollHeight));
    await see(page, FAILURE);
    await expectOverwrite(page, key, valueWith('mine'));
  });

  it('discards an edit despite an error in closing the difference', async () => {
    const { page, key } = await edit('mine');
    await site.set(key, 'theirs');
    await see(page, 'Your version');
    await injectFault(page, 'closing');
    for (const name of ['Discard edit', 'Discard']) await press(page, name);
    await expect.poll(() => textOf(page)).toBe('theirs');
    expect(await page.evaluate('faults')).toBe(1);
    expect(await page.getByRole('figure').count()).toBe(0);
    await field(page).fill('next');
    await press(page, 'Save');
    await see(page, `Saved ${key}.`);
    expect((await site.get(key))?.value).toBe('next');
  });
});

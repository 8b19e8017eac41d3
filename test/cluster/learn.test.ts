import { pathToFileURL } from 'node:url';
import type { Page, ViewportSize } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';

/**
 * Tests the lessons page in a real browser, loaded from a file with no server. learn.long.test.ts covers every position
 * of every lesson.
 */

const WIDTHS = [360, 1280, 2560];
const PHONE = { width: 375, height: 667 };
const SCHEMES = ['light', 'dark'] as const;
/** `RAFTKV_SCREENSHOTS=1` regenerates the screenshots in the docs, plus others for manual review. */
const wantsScreenshots = process.env['RAFTKV_SCREENSHOTS'] === '1';
/** For each screenshot, the URL hash to open and the number of steps to advance. */
const SCREENSHOTS = {
  'hidden-answer': { address: '#1', steps: 0 },
  'two-leaders': { address: '#1.2.1', steps: 1 },
  'pending-read': { address: '#7.3', steps: 1 },
  'stale-read': { address: '#7.4.7', steps: 1 },
  'figure-8': { address: '#3.5', steps: 1 },
  'joint-consensus': { address: '#8.2', steps: 1 },
  'single-step-change': { address: '#8.3.8', steps: 1 },
  'wiped-disk': { address: '#10.1', steps: 1 },
};

/** Returns a browser expression that checks that an element is on screen and its center is not covered. */
const isInView = (selector: string): string => `(() => {
  const element = document.querySelector('${selector}');
  const { left, top, width, height } = element.getBoundingClientRect();
  return element.contains(document.elementFromPoint(left + width / 2, top + height / 2));
})()`;

describe.skipIf(!hasBrowser)(`the lessons (skipped without ${CHROMIUM})`, () => {
  let tab: Tab;
  let page: Page;
  beforeAll(async () => {
    tab = await openTab();
    page = tab.page;
    await page.emulateMedia({ reducedMotion: 'reduce' });
  });
  afterAll(() => tab?.close());

  const open = (address: string, viewport?: ViewportSize) =>
    tab.open(`${pathToFileURL(packageFile('dist/learn.html'))}${address}`, viewport);

  it('can be played with the keyboard alone', async () => {
    await open('#1');
    const next = page.getByRole('button', { name: 'What happens next?' });
    await next.press('Enter');
    await page.getByText('1 persisted term 1').first().waitFor();
    expect(await page.locator('#board [data-id="2"] .chip').allTextContents()).toEqual([
      '1 ▸ vote request',
      '3 ▸ vote request',
    ]);
    await page.keyboard.press('ArrowLeft');
    await next.waitFor();
    expect(await page.locator('#board .chip').allTextContents()).toEqual(['disk: term 1', 'disk: term 1']);
    expect(tab.faults).toEqual([]);
  });

  it('label the hidden answer, and reveal it on a click', async () => {
    await open('#7');
    const label = () => page.evaluate('getComputedStyle(document.getElementById("answer"), "::after").content');
    expect(await label()).toContain('Answer hidden');
    expect(await page.locator('#steps').textContent()).toBe('');
    await page.locator('#answer').click();
    expect(await label()).toBe('none');
    expect(await page.locator('#board .read').textContent()).toBe('read #1: waiting');
  });

  it('draw a partition between two nodes', async () => {
    await open('#1');
    expect(await page.locator('#board .partition').allTextContents()).toEqual(['× cannot reach 3', '× cannot reach 1']);
  });

  it('give each term of Figure 7 its own color', async () => {
    await open('#2.2');
    const colors = await page.evaluate<Record<string, string>>(`Object.fromEntries(
      [...document.querySelectorAll('.log .entry')].map((box) => [box.firstChild.data, getComputedStyle(box).borderColor]))`);
    expect(Object.keys(colors)).toEqual(expect.arrayContaining(['2', '8']));
    expect(new Set(Object.values(colors)).size).toBe(Object.keys(colors).length);
  });

  it('keep their position when the reader skips to the question', async () => {
    await open('#2');
    await page.getByRole('link', { name: 'Skip to the question' }).press('Enter');
    await page.locator('#next:focus').waitFor();
    await expect.poll(() => page.evaluate('location.hash')).toBe('#2');
    expect(await page.locator('#place').textContent()).toContain('Lesson 2: Log repair');
  });

  it('let the reader delete a line and violate a Raft safety property', async () => {
    await open('#0');
    await page.getByRole('combobox').selectOption('1');
    await page.getByRole('button', { name: 'Time out' }).first().press('Enter');
    await page.getByRole('button', { name: 'Run until idle' }).click();
    await page.locator('#steps [data-is="broken"]', { hasText: 'a vote that is not persisted' }).first().waitFor();
    const field = page.getByLabel('Enter a command');
    await field.fill('hello');
    await page.keyboard.press('Enter');
    await page.getByText('The network is partitioned: 1 | 2 3.').waitFor();
    expect(await field.inputValue()).toBe('hello');
    expect(await page.evaluate(isInView('#command'))).toBe(true);
    await page.getByRole('button', { name: 'Undo' }).click();
    expect(await page.locator('[data-is="broken"]').count()).toBe(0);
    expect(tab.faults).toEqual([]);
  });

  it('do not describe a rejected command as if it had run', async () => {
    await open('#0');
    await page.getByLabel('Enter a command').fill('crash 7');
    await page.keyboard.press('Enter');
    expect(await page.locator('#steps li').allTextContents()).toEqual(['crash 7', 'there is no node 7']);
  });

  it('let the reader deliver messages by pressing Enter repeatedly, without starting an election', async () => {
    await open('#0;campaign%201');
    const focused = () => page.evaluate<string>('document.activeElement.textContent');
    await page.getByRole('button', { name: '1 ▸ preVote', exact: true }).first().press('Enter');
    expect(await focused()).toBe('1 ▸ preVote');
    await page.keyboard.press('Enter');
    expect(await focused()).toBe('2 ▸ preVote: yes');
    await page.getByRole('button', { name: 'Run until idle' }).press('Enter');
    const cut = page.getByRole('button', { name: 'Isolate' }).last();
    await cut.press('Enter');
    expect(await focused()).toBe('Reconnect');
  });

  it('show the output of a button on a phone without moving the board', async () => {
    await open('#0', PHONE);
    const read = page.getByRole('button', { name: 'Read' }).last();
    await read.scrollIntoViewIfNeeded();
    const before = await read.boundingBox();
    await read.click();
    expect(await page.locator('#steps li').last().textContent()).toBe('rejects read #1');
    expect(await page.evaluate(isInView('#steps li:last-child'))).toBe(true);
    expect(await read.boundingBox()).toEqual(before);
  });

  it('keep the focus and the button positions while a line is deleted and restored', async () => {
    await open('#1.6');
    const focused = () => page.evaluate('document.activeElement.id');
    const main = page.locator('#next');
    const before = await main.boundingBox();
    for (const text of ['Continue', 'Show the answer', 'Delete a line', 'Continue']) {
      await main.press('Enter');
      await expect.poll(() => main.textContent()).toBe(text);
    }
    expect([await focused(), await main.boundingBox()]).toEqual(['next', before]);
    await page.getByRole('button', { name: 'Restore it' }).press('Enter');
    await page.locator('#deletion').waitFor({ state: 'hidden' });
    await page.evaluate('location.hash = "#0"');
    const choice = page.getByRole('combobox');
    await choice.press('ArrowDown');
    await choice.press('ArrowLeft');
    expect(await focused()).toBe('choice');
  });

  describe.runIf(wantsScreenshots)('screenshots', () => {
    const pictures = Object.entries(SCREENSHOTS).flatMap(([name, picture]) =>
      [1280, 375].flatMap((width) => SCHEMES.map((colorScheme) => ({ name, width, colorScheme, ...picture }))),
    );
    it.each(pictures)('$name, $width, $colorScheme', async ({ name, width, colorScheme, address, steps }) => {
      await page.emulateMedia({ colorScheme });
      await open(address, { width, height: width < 1280 ? 667 : 860 });
      for (let i = 0; i < steps; i++) await page.locator('#next').press('Enter');
      await page.screenshot({ path: packageFile(`build/pictures/lesson-${name}-${width}-${colorScheme}.png`) });
    });

    it.each(SCHEMES)('with a safety violation, %s', async (colorScheme) => {
      await page.emulateMedia({ colorScheme });
      await open('#3.5.3', { width: 1280, height: 860 });
      await page.locator('#next').press('Enter');
      await page.screenshot({ path: packageFile(`docs/images/lesson-${colorScheme}.png`) });
    });
  });

  it('need no horizontal scrolling, from a phone to a large screen', async () => {
    await open('#2');
    for (const width of WIDTHS) {
      await page.setViewportSize({ width, height: 800 });
      await page.getByRole('button', { name: /What happens next|Continue/ }).click();
      await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    }
  });
});

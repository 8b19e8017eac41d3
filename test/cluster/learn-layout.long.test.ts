import { pathToFileURL } from 'node:url';
import type { Page, ViewportSize } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import list from '../../src/page/lesson/lessons.json' with { type: 'json' };
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';

/** Checks the layout and contrast of all lessons in a real browser. */

const PHONE = { width: 375, height: 667 };
const SCHEMES = ['light', 'dark'] as const;

/**
 * A browser expression that plays a lesson to its end. For each answer, it measures the top of the question, the bottom
 * of the changed content and the top of the button bar.
 */
const PLAY_AND_MEASURE = `(() => {
  const main = document.getElementById('next');
  const rows = () => [...document.querySelectorAll('.node')];
  const textOf = (row) => row.textContent + row.querySelector('.log').ariaLabel;
  const seen = [];
  for (let before = rows().map(textOf); !/(Delete|Change) a line/.test(main.textContent); ) {
    main.click();
    if (/What happens next|Show the answer/.test(main.textContent)) continue;
    const changedRows = rows().filter((row, i) => textOf(row) !== before[i]);
    // Where time passes, the diagram comes first and shows what changed.
    const changed = document.body.dataset.timed === 'true' ? [document.getElementById('network')] : changedRows;
    before = rows().map(textOf);
    const ends = [document.getElementById('answer'), ...changed].map((part) => part.getBoundingClientRect().bottom);
    const top = document.getElementById('question').getBoundingClientRect().top;
    seen.push({ at: location.hash, top, bottom: Math.max(...ends), edge: main.parentElement.getBoundingClientRect().top });
  }
  return seen;
})()`;

interface Measurement {
  readonly at: string;
  readonly top: number;
  readonly bottom: number;
  readonly edge: number;
}

/** A browser expression that returns the texts with a contrast ratio below 4.5:1 (WCAG 2.2, 1.4.3). */
const LOW_CONTRAST_TEXTS = `(() => {
  const numbers = (color) => color.match(/[\\d.]+/g).map(Number);
  const light = (color) => {
    const [r, g, b] = numbers(color).map((part) => {
      const share = part / 255;
      return share <= 0.03928 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const behind = (element) => {
    const color = getComputedStyle(element).backgroundColor;
    return numbers(color)[3] === 0 && element.parentElement !== null ? behind(element.parentElement) : color;
  };
  const isWeak = (element) => {
    const [low, high] = [light(getComputedStyle(element).color), light(behind(element))].sort((a, b) => a - b);
    return (high + 0.05) / (low + 0.05) < 4.5;
  };
  return [...document.querySelectorAll('body *:not(.covered, option, script, style, svg *)')]
    .filter((element) => element.checkVisibility() && [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim() !== ''))
    .filter(isWeak)
    .map((element) => element.className + ': ' + element.textContent);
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

  /** Navigates within the open page by changing the URL hash, as a link does. */
  const navigate = (address: string) =>
    page.evaluate(`new Promise((resolve) => {
      addEventListener('hashchange', resolve, { once: true });
      location.hash = '${address}';
    })`);

  it('show the question, the answer and the changed nodes together on a phone', async () => {
    await open('#live', PHONE);
    for (const { id, title } of list) {
      await navigate(`#${id}`);
      const seen = await page.evaluate<Measurement[]>(PLAY_AND_MEASURE);
      expect(seen.length, title).toBeGreaterThan(3);
      expect(
        seen.filter(({ top, bottom, edge }) => top < 0 || bottom > edge),
        title,
      ).toEqual([]);
    }
  });

  it('have sufficient contrast in light and dark mode', async () => {
    await open('#commit-v2');
    for (const address of [
      '#election.4',
      '#commit-v2.4',
      '#figure-8-v2.5.figure-8-v2',
      '#no-op-v2.0.no-op-v2',
      '#reads.3',
      '#reads.4.reads',
      '#retries.5',
      '#membership.2',
      '#wiped-disk.1',
      '#live.0.log-repair-v2;run%20100;crash%202;stall%201;propose%203%20a;run%209',
    ]) {
      await navigate(address);
      await page.locator('#lessons [aria-current]').hover();
      if (!address.startsWith('#live')) await page.locator('#next').press('Enter');
      if (address === '#commit-v2.4') await page.getByRole('button', { name: 'Show the code' }).press('Enter');
      await page.evaluate('for (const part of document.querySelectorAll("details")) part.open = true');
      for (const colorScheme of SCHEMES) {
        await page.emulateMedia({ colorScheme });
        expect(await page.evaluate(LOW_CONTRAST_TEXTS), `${address}, ${colorScheme}`).toEqual([]);
      }
      await page.keyboard.press('Escape');
    }
  });
});

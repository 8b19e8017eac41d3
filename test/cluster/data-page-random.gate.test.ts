import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { seededRandom } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { type DataSite, field, lockValue, startDataSite } from './data-page.ts';
import { slowDown, WRITES } from './data-page-network.ts';

/**
 * Clicks at random, often twice on one spot, while writes are held. The page itself records each click and what was on
 * screen just before and after it, so the verdict does not depend on when the responses arrive.
 */

interface Point {
  readonly x: number;
  readonly y: number;
}

interface Screen {
  readonly status: string;
  readonly hasDialog: boolean;
  readonly hasEdit: boolean;
  readonly fragment: string;
  readonly firstRow: string | undefined;
  readonly isListOutdated: boolean;
  readonly isPressed: boolean;
}

interface Click {
  /** Empty if the click hit no control. */
  readonly label: string;
  readonly href: string | null;
  readonly looksEnabled: boolean;
  /** The same enabled control was under the pointer when the mouse button went down. */
  readonly wasAimed: boolean;
  readonly before: Screen;
  /** Missing if there was no click event, or the page stopped it. */
  readonly after?: Screen;
}

const RECORDER = `{
  const controlOf = (event) => event.target.closest('a, button');
  const isStruckOut = (element) => getComputedStyle(element).textDecorationLine === 'line-through';
  const looksEnabled = (control) =>
    !!control && getComputedStyle(control).opacity === '1' && ![control, ...control.children].some(isStruckOut);
  const screenOf = (control) => ({
    status: document.querySelector('[role=status]').textContent,
    hasDialog: !!document.querySelector('dialog[open]'),
    hasEdit: [...document.querySelectorAll('button')].some((each) => each.textContent === 'Discard edit'),
    fragment: location.hash,
    firstRow: document.querySelector('.rows a')?.title,
    isListOutdated: !!document.querySelector('.listing .summary > button'),
    isPressed: control?.getAttribute('aria-pressed') === 'true',
  });
  let pressed, released;
  addEventListener('pointerdown', (event) => {
    pressed = looksEnabled(controlOf(event)) && controlOf(event);
  }, true);
  addEventListener('pointerup', (event) => {
    released = controlOf(event);
    window.lastClick = {
      label: released?.textContent ?? '',
      href: released?.getAttribute('href') ?? null,
      looksEnabled: looksEnabled(released),
      wasAimed: pressed === released,
      before: screenOf(released),
    };
  }, true);
  // A form is submitted only after the click event of its button.
  for (const type of ['click', 'submit']) addEventListener(type, () => (lastClick.after = screenOf(released)));
}`;

/** The centers of the controls that match and are not covered, disabled ones included. */
const pointsOf = (page: Page, selector: string) =>
  page.evaluate<Point[]>(`[...document.querySelectorAll('${selector}')].flatMap((control) => {
    const { left, top, width, height } = control.getBoundingClientRect();
    const [x, y] = [left + width / 2, top + height / 2];
    const hit = document.elementFromPoint(x, y);
    return width > 0 && (control.contains(hit) || hit === control.parentElement) ? [{ x, y }] : [];
  })`);

/** Most clicks go to the buttons of an item, or there would be few writes among them. */
const AREAS = [
  'a, button',
  '.rows a',
  '.tabs a',
  '.listing button',
  '.item button',
  '.status button',
  '.writes',
  '.writes',
];
const WRITING_LABEL = /^(Save|Create|Overwrite|Recreate|Undo|Delete item|Delete anyway|Break lock)/;
const CATCH_UP_LABEL = /^(Show .* new rows?|Update the list)$/;
const CLICK_INTERVAL_MS = 200;

const isWriting = ({ status }: Screen) => /^(Writing|The write to .* is not confirmed)/.test(status);

function hasButtonActed({ label, before }: Click, after: Screen): boolean {
  if (WRITING_LABEL.test(label))
    return !isWriting(before) && (isWriting(after) || after.status.startsWith('Nothing was changed'));
  if (CATCH_UP_LABEL.test(label)) return before.isListOutdated && !after.isListOutdated;
  switch (label) {
    case 'Delete':
    case 'Break':
    case 'Discard edit':
      return after.hasDialog;
    case 'Cancel':
      return !after.hasDialog;
    case 'Discard':
      return !after.hasDialog && !after.hasEdit;
    case 'Dismiss':
      return after.status === '';
    case 'Formatted':
      return after.isPressed !== before.isPressed;
    case 'Next page':
    case 'Previous page':
      return after.fragment !== before.fragment || after.firstRow !== before.firstRow;
    // Only a stalled machine shows it, and its effect is not immediate.
    case 'Stop waiting':
      return true;
    default:
      return after.isPressed || after.fragment !== before.fragment;
  }
}

/** Returns whether the click has started a write. */
async function checkLastClick(page: Page): Promise<boolean> {
  const click = await page.evaluate<Click>('lastClick');
  const { label, href, looksEnabled, wasAimed, before, after } = click;
  const story = JSON.stringify(click);
  const startsWrite = after !== undefined && isWriting(after) && !isWriting(before);
  if (startsWrite)
    expect(looksEnabled && WRITING_LABEL.test(label), `only a writing button writes: ${story}`).toBe(true);
  if (!looksEnabled || !wasAimed) return startsWrite;
  expect(after && (href !== null || hasButtonActed(click, after)), `an enabled control acts: ${story}`).toBe(true);
  if (href !== null) expect(await page.evaluate('location.hash || "#"'), story).toBe(href);
  if (label === 'New item') expect(await field(page, 'Key').isEditable(), story).toBe(true);
  return startsWrite;
}

describe.skipIf(!hasBrowser)(`random clicks on the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  beforeAll(async () => {
    site = await startDataSite(1);
    const operations = Array.from({ length: 210 }, (_, i) => ({ op: 'set', key: `many:${i}`, value: '' }));
    await site.api.post('/transactions', { data: { operations } });
  });
  afterAll(() => site?.stop());

  /** Continues until it has made that many clicks, and started that many writes. */
  async function play(seed: number, goal: { clicks: number; writes: number }) {
    const random = seededRandom(seed);
    const pick = <T>(choices: readonly T[]) => choices[Math.floor(random() * choices.length)];
    for (const key of ['a', 'b']) await site.set(key, '{"a":1}');
    await site.set('lock', lockValue('holder'), { ttl: 3600 });
    const page = await site.open('#key=a');
    const network = await slowDown(page);
    const session = await page.context().newCDPSession(page);
    const count = { clicks: 0, writes: 0, applied: 0 };
    page.on('response', (response) => {
      if (WRITES.test(response.url()) && response.ok()) count.applied++;
    });
    await field(page).waitFor();
    await page.evaluate(RECORDER);
    let release = network.hold(WRITES);

    /** The events carry their own times, so that they are a quick series on any machine. */
    async function clickSeries(point: Point, length: number) {
      const startMs = Date.now();
      for (let at = 0; at < length; at++) {
        const event = { ...point, clickCount: at + 1, timestamp: (startMs + at * CLICK_INTERVAL_MS) / 1000 };
        for (const type of ['mousePressed', 'mouseReleased'] as const)
          await session.send('Input.dispatchMouseEvent', { type, button: 'left', ...event });
        count.clicks++;
        if (await checkLastClick(page)) count.writes++;
      }
    }

    async function click() {
      const hasDialog = (await page.getByRole('dialog').count()) > 0;
      const point = pick(await pointsOf(page, hasDialog ? 'dialog button' : (pick(AREAS) ?? '')));
      if (point) await clickSeries(point, pick([1, 1, 2, 3]) ?? 1);
    }

    async function type() {
      const point = pick(await pointsOf(page, '[name=key], .value .code'));
      if (!point) return;
      await clickSeries(point, 1);
      await page.keyboard.type(pick(['a', 'b']) ?? '');
    }

    async function writeAsOther() {
      const key = new URLSearchParams(new URL(page.url()).hash.slice(1)).get('key');
      if (key) await site.set(key, `theirs ${count.clicks}`);
    }

    async function finishWrite() {
      release();
      await page.getByText(/^Writing|is not confirmed yet/).waitFor({ state: 'detached' });
      release = network.hold(WRITES);
      expect(count.applied, 'no write without a click of its own').toBeLessThanOrEqual(count.writes);
    }

    /** Lets rows and forms arrive, which fast clicks on links would otherwise always replace first. */
    const awaitReads = () => page.locator('.connection', { hasText: /^Live$/ }).waitFor();

    const actions = [click, click, click, click, click, click, type, type, awaitReads, writeAsOther, finishWrite];
    while (count.clicks < goal.clicks || count.writes < goal.writes) await pick(actions)?.();
    await finishWrite();
  }

  it('acts on every click on an enabled control, and no other click writes', () =>
    play(SEED, { clicks: 80, writes: 3 }));

  it.for([1, 2, 3, 4, 5, 6])('does so in longer run %i', { tags: ['long'] }, (run) =>
    play(SEED * 1000 + run, { clicks: 250, writes: 8 }),
  );
});

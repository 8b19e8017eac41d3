import { pathToFileURL } from 'node:url';
import type { Page, ViewportSize } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';

/**
 * Tests the lessons page in a real browser, loaded from a file with no server. learn-layout.long.test.ts covers every
 * position of every lesson.
 */

const WIDTHS = [360, 1280, 2560];
const PHONE = { width: 375, height: 667 };
const SCHEMES = ['light', 'dark'] as const;
/** `RAFTKV_SCREENSHOTS=1` regenerates the screenshots in the docs. */
const wantsScreenshots = process.env['RAFTKV_SCREENSHOTS'] === '1';
/** The live cluster after its first leader was isolated with a write that it cannot commit. */
const PARTITIONED_RUN = [
  'run 110',
  'propose 3 a',
  'run 40',
  'propose 3 b',
  'run 30',
  'partition 3 | 1 2 4 5',
  'propose 3 c',
  'run 215',
  'propose 1 d',
  'run 4',
];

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
    await open('#commit-v2');
    const next = page.getByRole('button', { name: 'What happens next?' });
    await next.press('Enter');
    await page.getByText('Node 2 appended entry 2 (x) for a client.').waitFor();
    expect(await page.locator('#board .message').allTextContents()).toEqual(Array(2).fill('2 ▸ append 2@1 after 1@1'));
    await page.keyboard.press('ArrowLeft');
    await next.waitFor();
    expect(await page.locator('#board .chip').allTextContents()).toEqual(Array(3).fill('value none'));
    expect(tab.faults).toEqual([]);
  });

  it('label the hidden answer, and reveal it on a click', async () => {
    await open('#reads');
    const label = () => page.evaluate('getComputedStyle(document.getElementById("answer"), "::after").content');
    expect(await label()).toContain('Answer hidden');
    expect(await page.locator('#feed, #rule').allTextContents()).toEqual(['', '']);
    await page.locator('#answer').click();
    expect(await label()).toBe('none');
    expect(await page.locator('#board .read').textContent()).toBe('read #1: waiting');
  });

  it('draw the client and its lost response', async () => {
    await open('#retries.1');
    expect(await page.locator('.client text').allTextContents()).toEqual(['+1', 'lost', 'client']);
    expect(await page.locator('.client-row .chip').allTextContents()).toEqual([
      'sent +1 to node 1',
      'response: 1 (lost)',
    ]);
  });

  it('draw a partition between two nodes', async () => {
    await open('#commit-v2.5');
    expect(await page.locator('.link[data-cut="true"]').getAttribute('data-link')).toBe('1-3');
    expect(await page.locator('#board .partition').allTextContents()).toEqual(['× cannot reach 3', '× cannot reach 1']);
  });

  it('give each term of Figure 7 its own color', async () => {
    await open('#log-repair-v2.2');
    const colors = await page.evaluate<Record<string, string>>(`Object.fromEntries(
      [...document.querySelectorAll('.log .entry')].map((box) => [box.firstChild.data, getComputedStyle(box).borderColor]))`);
    expect(Object.keys(colors)).toEqual(expect.arrayContaining(['2', '8']));
    expect(new Set(Object.values(colors)).size).toBe(Object.keys(colors).length);
  });

  it('keep their position when the reader skips to the controls', async () => {
    await open('#log-repair-v2');
    await page.getByRole('link', { name: 'Skip to the controls' }).press('Enter');
    await page.locator('#next:focus').waitFor();
    await expect.poll(() => page.evaluate('location.hash')).toBe('#log-repair-v2');
    expect(await page.locator('#place').textContent()).toContain('Lesson 3: Log repair');
  });

  it.each(['figure-8-v2', 'no-op-v2', 'stalled-disk-v2'])('keep a violation in a reload and a link: %s', async (id) => {
    const textOf = (selector: string) => page.locator(selector).textContent();
    const shown = () => Promise.all(['#place', '#question', '#violations', '#next'].map(textOf));
    await open(`#${id}`);
    while (!/(Delete|Change) a line/.test(`${await textOf('#next')}`)) await page.keyboard.press('ArrowRight');
    do await page.locator('#next').click();
    while ((await textOf('#violations')) === '');
    const outcome = await shown();
    await page.reload();
    expect(await shown()).toEqual(outcome);

    await page.getByRole('button', { name: 'Free play' }).click();
    const [place, , violations, button] = await shown();
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await page.getByRole('button', { name: 'Copy link' }).click();
    await page.getByText('Copied a link').waitFor();
    await tab.open(await page.evaluate<string>('navigator.clipboard.readText()'));
    expect(await shown()).toEqual([place, '', violations, button]);
    await page.getByRole('button', { name: 'Lesson', exact: true }).click();
    expect(await shown()).toEqual(outcome);
    expect(tab.faults).toEqual([]);
  });

  it("return to the end of the previous lesson with the browser's Back, and forward again", async () => {
    await open('#commit-v2');
    while ((await page.locator('#next').textContent()) !== 'Next lesson') await page.locator('#next').click();
    const title = () => page.locator('#title').textContent();
    const [finished, link] = [await title(), page.url()];
    await page.getByRole('button', { name: 'Next lesson' }).click();
    const next = await title();
    await page.goBack();
    expect(page.url()).toBe(link);
    await page.getByRole('button', { name: 'Next lesson' }).waitFor();
    expect(await title()).toBe(finished);
    await page.goForward();
    await expect.poll(title).toBe(next);
  });

  it('copy a link to a violation in a lesson', async () => {
    await open('#figure-8-v2.5.figure-8-v2');
    await page.locator('#next').click();
    const violation = await page.locator('#violations').innerText();
    expect(violation).not.toBe('');
    const copy = page.getByRole('button', { name: 'Copy link' });
    expect(await copy.isVisible()).toBe(true);
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await copy.click();
    await page.getByText('Copied a link').waitFor();
    await tab.open(await page.evaluate<string>('navigator.clipboard.readText()'));
    expect(await page.locator('#violations').innerText()).toBe(violation);
  });

  it("copy a link to the moment that a step's animation has reached", async () => {
    const animated = await tab.browser.newPage({ permissions: ['clipboard-read', 'clipboard-write'] });
    onTestFinished(() => animated.close());
    await animated.clock.install({ time: 0 });
    await animated.goto(`${pathToFileURL(packageFile('dist/learn.html'))}#commit-v2.1`);
    await animated.clock.pauseAt(3_600_000);
    const messages = (of: Page) => of.locator('#board .message').allTextContents();
    const atStart = await messages(animated);
    await animated.locator('#next').dispatchEvent('click');
    await animated.clock.runFor(100);
    await animated.getByRole('button', { name: 'Copy link' }).dispatchEvent('click');
    await animated.getByText('Copied a link').waitFor();
    const link = await animated.evaluate<string>('navigator.clipboard.readText()');
    expect(await messages(animated)).not.toEqual(atStart);
    await tab.open(link);
    expect(await messages(page)).toEqual(await messages(animated));
    expect(link).toBe(animated.url());
  });

  it('show a value in any script as it was typed', async () => {
    await open('#live;run%20110');
    await page.getByLabel('Enter a command').click();
    await page.keyboard.type('propose 3 日本語');
    await page.keyboard.press('Enter');
    expect(await page.locator('#board').textContent()).toContain('日本語');
  });

  it('let the reader delete a line in free play, and take back what it broke', async () => {
    await open('#live');
    await page.getByLabel('Try deleting a line').selectOption('Lesson 2: Votes and commits');
    await page.getByRole('button', { name: 'Time out', exact: true }).press('Enter');
    const step = page.getByRole('button', { name: 'Step' });
    for (let i = 0; i < 3; i++) await step.click();
    await page.locator('#violations [data-kind="invariant"]', { hasText: 'a vote that is not persisted' }).waitFor();
    const field = page.getByLabel('Enter a command');
    await field.fill('hello');
    await page.keyboard.press('Enter');
    await page.getByText('The network is partitioned: 1 | 2 3.').waitFor();
    expect(await field.inputValue()).toBe('hello');
    expect(await page.evaluate(isInView('#command'))).toBe(true);
    for (let i = 0; i < 3; i++) await page.getByRole('button', { name: 'Back', exact: true }).click();
    expect(await page.locator('#violations li').count()).toBe(0);
    expect(tab.faults).toEqual([]);
  });

  it('do not describe a rejected command as if it had run', async () => {
    await open('#live;cluster%203');
    await page.getByLabel('Enter a command').fill('crash 7');
    await page.keyboard.press('Enter');
    expect(await page.locator('#output li').allTextContents()).toEqual(['crash 7', 'there is no node 7']);
  });

  it('report an unknown command in place of the previous output', async () => {
    await open('#live;cluster%203;state');
    const field = page.getByLabel('Enter a command');
    const error = page.getByText('Unknown command: blah.');
    await field.fill('blah');
    await field.press('Enter');
    expect([await error.isVisible(), await page.locator('#output').isVisible()]).toEqual([true, false]);
    await field.fill('state');
    await field.press('Enter');
    expect([await error.isVisible(), await page.locator('#output').isVisible()]).toEqual([false, true]);
  });

  it('make the list of events a single tab stop, with arrow keys inside', async () => {
    await open('#live;run%20100;propose%203%20a;run%2030');
    const lines = page.locator('#feed button');
    await lines.first().press('ArrowDown');
    expect(await page.locator('#feed :focus').textContent()).toBe(await lines.nth(1).textContent());
    await page.keyboard.press('Tab');
    expect(await page.locator('#feed :focus').count()).toBe(0);
  });

  it('let the reader deliver messages by pressing Enter repeatedly, without starting an election', async () => {
    await open('#live;cluster%203;campaign%201');
    const focused = () => page.evaluate<string>('document.activeElement.textContent');
    await page
      .getByRole('button', { name: '1 ▸ pre-vote request term 1, last 0@0', exact: true })
      .first()
      .press('Enter');
    expect(await focused()).toBe('1 ▸ pre-vote request term 1, last 0@0');
    await page.keyboard.press('Enter');
    expect(await focused()).toBe('2 ▸ pre-vote: yes, term 1');
  });

  it('show a rule beside the whole function that implements it', async () => {
    await open('#figure-8-v2.4');
    await page.locator('#next').click();
    expect(await page.locator('#rule small').textContent()).toMatch(/^Figure 2, Leaders/);
    await page.getByRole('button', { name: 'Show the code' }).press('Enter');
    const dialog = page.getByRole('dialog', { name: 'Commit by counting replicas' });
    expect(await dialog.locator('pre').first().textContent()).toMatch(
      /export function advanceCommit\(.*sendCommit.*}$/,
    );
    expect(await dialog.locator('mark').first().textContent()).toContain('if (log.termAt(held) !== core.term) return;');
    await page.keyboard.press('Escape');
    await page.getByRole('button', { name: 'Node 3 acknowledged entry 2.' }).click();
    await page.getByRole('dialog', { name: 'Record a success' }).waitFor();
    expect(tab.faults).toEqual([]);
  });

  it.each([
    ['#no-op-v2.0.no-op-v2', 'progress', 'Raft is still safe'],
    ['#figure-8-v2.5.figure-8-v2', 'safety', 'A safety property of Raft is violated'],
  ])('tell a loss of progress from a loss of safety: %s', async (address, kind, heading) => {
    await open(address);
    await page.locator('#next').click();
    expect(await page.locator('#violations li').getAttribute('data-kind')).toBe(kind);
    expect(await page.locator('#violations strong').textContent()).toContain(heading);
  });

  it('explain a mangled link, and show its text as text', async () => {
    await open('#lesson-3');
    expect(await page.getByRole('alert').textContent()).toContain('There is no lesson "lesson-3"');
    await open(`#live;${encodeURIComponent('<b>crash</b> 1')}`);
    expect(await page.getByRole('alert').textContent()).toContain('command "<b>crash</b> 1" was skipped: unknown');
    expect(tab.faults).toEqual([]);
  });

  it('show the result of a button on a phone without moving the buttons', async () => {
    await open('#live;run%20100', PHONE);
    const crash = page.getByRole('button', { name: 'Crash the leader' });
    const before = await crash.boundingBox();
    await crash.click();
    expect(await page.locator('#status').textContent()).toContain('No leader');
    expect(await page.evaluate(isInView('.peer[data-role="down"]'))).toBe(true);
    expect(await crash.boundingBox()).toEqual(before);
  });

  it('keep the focus and the button positions while a line is deleted and restored', async () => {
    await open('#commit-v2.6');
    const focused = () => page.evaluate('document.activeElement.id');
    const main = page.locator('#next');
    const before = await main.boundingBox();
    for (const text of ['Continue', 'Show the answer', 'Delete a line', 'What happens next?']) {
      await main.press('Enter');
      await expect.poll(() => main.textContent()).toBe(text);
    }
    expect([await focused(), await main.boundingBox()]).toEqual(['next', before]);
    await page.getByRole('button', { name: 'Restore it' }).press('Enter');
    await page.locator('#deletion').waitFor({ state: 'hidden' });
    await page.evaluate('location.hash = "#live"');
    const choice = page.locator('#choice');
    await choice.press('ArrowDown');
    await choice.press('ArrowLeft');
    expect(await focused()).toBe('choice');
  });

  describe.runIf(wantsScreenshots)('screenshots', () => {
    it.each(SCHEMES)('of the live cluster and of a violation, %s', async (colorScheme) => {
      await page.emulateMedia({ colorScheme, reducedMotion: 'no-preference' });
      await open(`#live;${PARTITIONED_RUN.map(encodeURIComponent).join(';')}`, { width: 1280, height: 740 });
      await page.screenshot({ path: packageFile(`docs/images/lesson-${colorScheme}.png`) });
      await page.emulateMedia({ reducedMotion: 'reduce' });
      await open('#figure-8-v2.5.figure-8-v2', { width: 1280, height: 740 });
      await page.locator('#next').press('Enter');
      await page.screenshot({ path: packageFile(`docs/images/lesson-violation-${colorScheme}.png`) });
    });
  });

  it('need no horizontal scrolling, from a phone to a large screen', async () => {
    await open('#log-repair-v2');
    for (const width of WIDTHS) {
      await page.setViewportSize({ width, height: 800 });
      await page.getByRole('button', { name: /What happens next|Continue/ }).click();
      await expect.poll(() => page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    }
  });
});

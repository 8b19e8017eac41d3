import { pathToFileURL } from 'node:url';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { CHROMIUM, hasBrowser, openTab, type Tab } from '../support/browser.ts';

/** Tests the running cluster of the lessons page in a real browser, whose clock only the test advances. */

/** One animation frame of the fake clock. */
const FRAME_MS = 16;
/** At the highest speed, several election timeouts. */
const WAIT_FRAMES_MAX = 400;
/** At the highest speed, less than a message's flight. */
const FRAMES_PER_CHECK = 2;

describe.skipIf(!hasBrowser)(`the live cluster (skipped without ${CHROMIUM})`, () => {
  let tab: Tab;
  let page: Page;
  beforeAll(async () => {
    tab = await openTab();
    page = tab.page;
    await page.clock.install({ time: 0 });
    await page.clock.pauseAt(60 * 60 * 1000);
  });
  afterEach(() => expect(tab.faults).toEqual([]));
  afterAll(() => tab?.close());

  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const press = (name: string) => button(name).press('Enter');
  const status = async () => (await page.locator('#status').textContent()) ?? '';
  const time = async () => Number.parseInt((await page.locator('#time').textContent()) ?? '', 10);
  /** The payloads in a node's log, with a `?` after those that it does not know to be committed. */
  const logOf = (id: number) =>
    page.evaluate<string>(`[...document.querySelectorAll('[data-id="${id}"] .entry')]
      .map((entry) => entry.title + (entry.dataset.is === 'committed' ? '' : '?')).join(' ')`);
  const picture = () => page.locator('#board, #feed, #time').allTextContents();

  async function open(address = '', reducedMotion: 'reduce' | 'no-preference' = 'no-preference'): Promise<void> {
    await page.emulateMedia({ reducedMotion });
    await tab.open(`${pathToFileURL(packageFile('dist/learn.html'))}${address}`);
    await page.getByLabel('Speed').selectOption('10');
  }

  async function runUntil(read: () => Promise<string>, wanted: RegExp): Promise<void> {
    for (let frames = 0; frames < WAIT_FRAMES_MAX && !wanted.test(await read()); frames += FRAMES_PER_CHECK)
      await page.clock.runFor(FRAMES_PER_CHECK * FRAME_MS);
    expect(await read()).toMatch(wanted);
  }

  async function openWithLeader(): Promise<void> {
    await open();
    await runUntil(() => logOf(3), /^noop$/);
    expect(await status()).toBe('Node 3 leads term 1.');
  }

  it('elects a new leader after a crash, without another click', async () => {
    await openWithLeader();
    await button('Crash the leader').click();
    expect(await status()).toBe('No leader. The election timers are running.');
    await runUntil(status, /^Node [1245] leads term 2\.$/);
    await press('Restart');
    await runUntil(() => logOf(3), /^noop noop$/);
  });

  it('splits the vote when all timers fire together, and elects a leader in a later term', async () => {
    await openWithLeader();
    await press('Crash the leader');
    await press('Time out all at once');
    expect(await page.locator('.peer[data-role="candidate"]').count()).toBe(4);
    await runUntil(status, /^Split vote: no one can win term 2/);
    await runUntil(status, /^Node \d leads term [3-9]\.$/);
    expect(await page.locator('#feed').textContent()).not.toContain('won term 2');
  });

  it("replaces an isolated leader's uncommitted write once the partition heals", async () => {
    await openWithLeader();
    await press('Isolate the leader');
    await press('Write a value');
    await runUntil(status, /^Node [1245] leads term 2/);
    await press('Write a value');
    await runUntil(() => logOf(1), /^noop noop b$/);
    expect(await logOf(3)).toBe('noop a?');
    await press('Repair everything');
    await runUntil(() => logOf(3), /^noop noop b( noop)*$/);
    expect(await page.locator('#feed').textContent()).toContain('Node 3 deleted the log from index 2 on.');
    expect(await page.locator('#violations li').count()).toBe(0);
  });

  it('keeps an isolated leader selected, so that a write goes to the minority side', async () => {
    await openWithLeader();
    await press('Isolate the leader');
    expect(await status()).toBe('Node 3 leads term 1. It cannot reach a majority, so nothing new commits.');
    await runUntil(status, /^Node [1245] leads term 2/);
    expect(await button('Node 3').getAttribute('aria-pressed')).toBe('true');
    await press('Write');
    expect(await logOf(3)).toBe('noop a?');
  });

  it('moves timers and messages while it runs, at the chosen speed, and not while it is paused', async () => {
    await open('#live;run%2033');
    const drawing = () => page.locator('#network').innerHTML();
    const paused = await drawing();
    await page.clock.runFor(10 * FRAME_MS);
    expect(await drawing()).toBe(paused);
    const timer = () => page.locator('[data-peer="1"] .timer').getAttribute('stroke-dasharray');
    const place = () => page.locator('.packet').first().getAttribute('style');
    const before = [await timer(), await place()];
    await page.getByLabel('Speed').selectOption('1');
    await press('Run');
    await page.clock.runFor(10 * FRAME_MS);
    expect([await time(), (await timer()) === before[0], (await place()) === before[1]]).toEqual([125, false, false]);
    await page.getByLabel('Speed').selectOption('4');
    await page.clock.runFor(10 * FRAME_MS);
    expect(await time()).toBe(134);
  });

  it('steps back, and reproduces a run from its link', async () => {
    await openWithLeader();
    await press('Write a value');
    await press('Crash the leader');
    await runUntil(status, /leads term 2/);
    await press('Pause');
    const saved = await picture();
    await press('Step');
    expect(await picture()).not.toEqual(saved);
    await press('Back');
    expect(await picture()).toEqual(saved);
    await open(new URL(page.url()).hash);
    expect(await picture()).toEqual(saved);
    await page.getByLabel('Time', { exact: true }).press('Home');
    expect(await time()).toBe(90);
    await page.keyboard.press('End');
    expect(await picture()).toEqual(saved);
  });

  it('cuts a link and drops a message with the mouse, and with the keyboard', async () => {
    await open('#live;run%20100;propose%203%20a;run%203');
    const appends = page.locator('.packet', { hasText: '[2@1 a]' });
    await appends.filter({ hasText: '3->1' }).click();
    await page.getByRole('button', { name: /^Drop 3->2 append/ }).press('Enter');
    expect(await appends.count()).toBe(2);
    await page.locator('[data-link="1-2"]').click();
    await press('Cut link to node 5');
    expect(await page.evaluate('document.activeElement.ariaPressed')).toBe('true');
    const cut = page.locator('.link[data-cut="true"]');
    expect(await cut.count()).toBe(2);
    await page.keyboard.press('Enter');
    expect(await cut.getAttribute('data-link')).toBe('1-2');
  });

  it('skips a run that is too long, and keeps its clock working', async () => {
    await open('#live;run%2099999');
    expect(await page.getByRole('alert').textContent()).toContain('"run 99999" was skipped');
    await press('Step');
    expect(await time()).toBe(95);
  });

  it('waits for the reader if motion is to be reduced', async () => {
    await open('', 'reduce');
    await page.clock.runFor(10 * FRAME_MS);
    expect(await time()).toBe(90);
    await press('Run');
    await runUntil(status, /leads term 1/);
  });

  it('plays the time of a lesson, and then reveals the answer', async () => {
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    await tab.open(`${pathToFileURL(packageFile('dist/learn.html'))}#election.1`);
    await press('What happens next?');
    await page.clock.runFor(5 * FRAME_MS);
    expect(await page.locator('#answer').getAttribute('class')).toBe('covered');
    await runUntil(async () => (await page.locator('#next').textContent()) ?? '', /^Continue$/);
    expect(await page.locator('#feed').textContent()).toContain('voted for node 2 in term 1');
  });
});

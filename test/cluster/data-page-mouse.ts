import type { Locator, Page } from 'playwright-core';

/** Clicks on the data page that do not wait until a control accepts them. */

export const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

export async function centerOf(target: Locator) {
  await target.waitFor();
  const box = await target.boundingBox();
  if (!box) throw new Error('The element is not visible');
  return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
}

/**
 * Clicks the same spot again after each step. The events carry their own times, so that the page can finish reacting
 * between them, and the machine's speed does not matter.
 */
export async function clickRepeatedly(target: Locator, intervalMs: number, ...steps: (() => Promise<unknown>)[]) {
  const session = await target.page().context().newCDPSession(target.page());
  const point = await centerOf(target);
  const startMs = Date.now();
  for (let at = 0; at <= steps.length; at++) {
    const event = { ...point, clickCount: at + 1, timestamp: (startMs + at * intervalMs) / 1000 };
    for (const type of ['mousePressed', 'mouseReleased'] as const)
      await session.send('Input.dispatchMouseEvent', { type, button: 'left', ...event });
    await steps[at]?.();
  }
}

/** Stops the clock by which the page tells how long a button has been in its place. */
export const stopClock = (page: Page) =>
  page.evaluate('{ const nowMs = performance.now(); performance.now = () => nowMs; }');
export const resumeClock = (page: Page) => page.evaluate('delete performance.now');

/** Unlike a locator's click, this does not wait for the button to accept clicks. */
export async function clickAtOnce(target: Locator) {
  const { x, y } = await centerOf(target);
  await target.page().mouse.click(x, y);
}

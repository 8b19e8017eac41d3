import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { type DataSite, field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';

describe.skipIf(!hasBrowser)(`the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  beforeAll(async () => {
    site = await startDataSite(1);
  });
  afterAll(() => site?.stop());

  it('leads from the live page to a setting, edits it with its TTL and flags, and undoes the edit', async () => {
    await site.set('config:color', 'blue', { ttl: 5000, flags: 7 });
    const page = await site.open(`https://127.0.0.1:${site.cluster.node(1).adminPort}/`);
    for (const name of ['Data', 'config:', 'color']) await follow(page, name);
    await field(page).fill('green');
    expect(page.url()).toBe(`${site.origin}/data#key=config:color`);
    await press(page, 'Save');
    await press(page, 'Keep flags 7');
    await see(page, 'Saved config:color.');
    const kept = { flags: 7, ttl: expect.closeTo(5000, -3) };
    expect(await site.get('config:color')).toMatchObject({ value: 'green', ...kept });
    await press(page, 'Undo');
    await see(page, 'Undid');
    expect(await page.locator(':focus').textContent()).toContain('Undid');
    expect(await textOf(page)).toBe('blue');
    expect(await site.get('config:color')).toMatchObject({ value: 'blue', ...kept });
  });

  it('shows both versions of a conflict, and overwrites no unseen write by saving or undoing', async () => {
    await site.set('race', 'first');
    const page = await site.open('#key=race');
    await field(page).fill('mine');
    await page.route('**/transactions?*', (route) => site.set('race', 'theirs').then(() => route.continue()), {
      times: 1,
    });
    await press(page, 'Save');
    await see(page, 'Nothing was changed');
    expect(await field(page, 'Difference').locator('del').textContent()).toBe('theirs');
    expect(await textOf(page)).toBe('mine');
    await press(page, 'Overwrite with my version');
    await see(page, 'Saved race.');
    expect((await site.get('race'))?.value).toBe('mine');
    await page.route('**/transactions?*', (route) => site.set('race', 'later').then(() => route.continue()));
    await press(page, 'Undo');
    await see(page, 'Nothing was changed');
    expect((await site.get('race'))?.value).toBe('later');
  });

  it('keeps an edit whose difference is too large to show, and saves it on request', async () => {
    const recordsOf = (stock: number) =>
      JSON.stringify(Array.from({ length: 20_000 }, (_, id) => ({ id, name: `item ${id}`, stock: stock + id })));
    await site.set('records', recordsOf(0));
    const page = await site.open('#key=records');
    for (const key of ['Control+Home', 'ArrowRight', '7', ',']) await field(page).press(key);
    await site.set('records', recordsOf(1));
    await press(page, 'Show the difference');
    await see(page, 'The difference is too large to show');
    await press(page, 'Overwrite with my version');
    await see(page, 'Saved records.');
    expect((await site.get('records'))?.value === `[7,${recordsOf(0).slice(1)}`).toBe(true);
  });

  it('breaks only the lock that was confirmed, and the waiter takes over', async () => {
    await site.set('lock:a', lockValue('web-1'), { ttl: 900 });
    const page = await site.open('');
    await follow(page, 'Locks');
    await press(page, 'Break');
    await see(page, 'two clients may do the same work');
    await site.set('lock:a', lockValue('web-2'), { ttl: 900 });
    await see(page, 'web-2');
    await press(page, 'Break lock');
    await see(page, 'That holder no longer has lock:a');
    const waiter = site.api.put('/items/lock:a?ttl=900&waitMs=60000', {
      data: lockValue('web-3'),
      headers: { 'if-none-match': '*' },
      timeout: 0,
    });
    await expect.poll(() => page.locator('[data-label=Waiters]').textContent()).toBe('1');
    await press(page, 'Break');
    await press(page, 'Break lock');
    expect((await waiter).status()).toBe(204);
    await see(page, 'web-3');
  });
});

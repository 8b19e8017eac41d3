import { copyFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { expect, it, onTestFinished } from 'vitest';
import { hasBrowser } from '../support/browser.ts';
import { field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';

/** `RAFTKV_SCREENSHOTS=1` regenerates the screenshots in the docs, and writes others to `build/pictures`. */
const wantsScreenshots = process.env['RAFTKV_SCREENSHOTS'] === '1';
const THEMES = ['light', 'dark'] as const;
const CHECKOUT = JSON.stringify({
  currency: 'EUR',
  freeShippingFrom: 50,
  guestCheckout: true,
  payments: ['card', 'invoice', 'paypal'],
  retry: { attempts: 3, delayMs: 250 },
  supportEmail: 'help@shop.example',
});
const SETTINGS =
  'currencies discounts holidays languages maintenance newsletter opening-hours payments returns reviews shipping tax-rates theme warehouses'.split(
    ' ',
  );

async function checkLayout(page: Page, name: string) {
  for (const width of [360, 1280]) {
    await page.setViewportSize({ width, height: 720 });
    expect(await page.evaluate('document.documentElement.scrollWidth'), name).toBe(width);
    for (const colorScheme of wantsScreenshots ? THEMES : []) {
      await page.emulateMedia({ colorScheme });
      // A button that has just moved looks disabled for half a second.
      await page.waitForTimeout(700);
      await page.screenshot({ path: `build/pictures/data-${name}-${width}-${colorScheme}.png` });
    }
  }
}

it.skipIf(!hasBrowser)('fits the data page on a phone and a laptop, and contacts no other server', async () => {
  const site = await startDataSite(1);
  onTestFinished(site.stop);
  for (const name of ['features:search', 'limits:api', 'regions:eu', ...SETTINGS])
    await site.set(`shop:config:${name}`, 'off');
  await site.set('shop:config:checkout', CHECKOUT);
  await site.set('shop:config:banner', 'Winter sale ends tonight', { ttl: 20_000 });
  await site.set('shop:config:logo', Buffer.alloc(70, '\x89PNG\r\n\x1a\n\0\0\0\rIHDR', 'latin1'));
  await site.set('k'.repeat(250), '');
  await site.set('lock:invoices', lockValue('web-2 pid 4711'), { ttl: 600 });
  await site.set('lock:nightly-report', lockValue('worker-1 pid 982'), { ttl: 900 });
  const page = await site.open('about:blank');
  const origins = new Set<string>();
  page.on('request', (request) => request.url().startsWith('data:') || origins.add(new URL(request.url()).origin));
  await page.goto(`${site.origin}/data`);
  await see(page, 'shop:');
  await checkLayout(page, 'list');
  for (const name of ['shop:', 'config:', 'logo']) await follow(page, name);
  await see(page, '0000 89 50 4e 47');
  await checkLayout(page, 'binary');
  await follow(page, 'checkout');
  await see(page, '"currency": "EUR"');
  await field(page).fill((await textOf(page)).replace('50', '40'));
  await press(page, 'Save');
  await see(page, /^Saved/);
  await checkLayout(page, 'item');
  await press(page, 'Dismiss');
  await field(page).fill((await textOf(page)).replace('40', '35'));
  await site.set('shop:config:checkout', CHECKOUT.replace('50', '45'));
  await see(page, 'Stored version');
  await checkLayout(page, 'conflict');
  await follow(page, 'New item');
  // Until the new form appears, the editor is still that of the previous item.
  await field(page, 'Key').waitFor();
  await field(page).fill('{"a": 1,\n"b" 2}');
  await press(page, 'Set TTL');
  await see(page, 'valid JSON');
  await checkLayout(page, 'new');
  await follow(page, 'Locks');
  await see(page, 'web-2');
  await checkLayout(page, 'locks');
  await page.getByRole('button', { name: 'Break' }).first().click();
  await checkLayout(page, 'break');
  expect([...origins]).toEqual([site.origin]);
  for (const theme of wantsScreenshots ? THEMES : [])
    copyFileSync(`build/pictures/data-conflict-1280-${theme}.png`, `docs/images/data-page-${theme}.png`);
});

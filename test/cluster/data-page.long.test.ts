import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { startCluster } from '../support/cluster.ts';
import { basicAuth, passwordOf } from '../support/users.ts';
import { type DataSite, field, follow, lockValue, press, see, startDataSite, textOf } from './data-page.ts';

const MARKUP = '<img src=x onerror=alert(1)></textarea>';

async function appendAndSave(page: Page, text: string) {
  await field(page).press('Control+End');
  await page.keyboard.type(text);
  await page.keyboard.press('Control+Enter');
  await see(page, /^Saved/);
}

describe.skipIf(!hasBrowser)(`the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  beforeAll(async () => {
    site = await startDataSite(3);
  });
  beforeEach(() => site.cluster.heal());
  afterAll(() => site?.stop());

  const editsOf = async (key: string) =>
    (await site.cluster.command('changes', key, '--user', 'ops')).stdout.match(/^\d+\.\d+/gm) ?? [];

  it('browses by either separator, and page by page', async () => {
    await Promise.all(Array.from({ length: 120 }, (_, i) => site.set(`files/many/f${100 + i}`, '')));
    const page = await site.open('');
    await press(page, '/');
    await follow(page, 'files/ folder');
    await follow(page, 'many/ folder');
    await press(page, 'Next page');
    await see(page, 'f219');
    expect(await page.getByRole('listitem').count()).toBe(20);
    await press(page, 'Previous page');
    await see(page, 'f100');
    await page.goBack();
    await page.getByRole('link', { name: 'many/ folder' }).waitFor();
  });

  it('works by keyboard and with a login in the URL, and its edits can be traced and reverted', async () => {
    await site.set('keys:greeting', 'hello');
    const page = await site.open(`${site.origin.replace('//', `//ops:${passwordOf('ops')}@`)}/data`, null);
    await page.getByLabel('Prefix').pressSequentially('keys:gr');
    await page.keyboard.press('Enter');
    await field(page).waitFor();
    for (const key of ['Tab', 'End', '!', 'Control+Enter']) await page.keyboard.press(key);
    await see(page, 'Saved keys:greeting');
    expect((await site.get('keys:greeting'))?.value).toBe('hello!');
    const [change = ''] = await editsOf('keys:greeting');
    await site.cluster.command('undo', '--change', change, '--apply');
    await page.keyboard.press('Escape');
    await expect.poll(() => textOf(page)).toBe('hello');
  });

  it('shows changes as they arrive, and keeps typed text, focus and selection', async () => {
    await site.set('live:one', 'a');
    const page = await site.open('#key=live:one');
    await field(page).waitFor();
    await site.set('live:one', 'b');
    await expect.poll(() => textOf(page)).toBe('b');
    await field(page).fill('typo');
    await page.keyboard.press('Shift+ArrowLeft');
    await site.set('live:two', '');
    await site.api.delete('/items/live:one');
    await see(page, 'was deleted or has expired');
    await page.keyboard.type('ed');
    await follow(page, 'two');
    await follow(page, 'Locks');
    const warning = page.waitForEvent('dialog');
    await page.evaluate('setTimeout(() => location.reload())');
    await (await warning).dismiss();
    await follow(page, 'live:one');
    await press(page, 'Recreate with my version');
    await see(page, 'Saved live:one');
    expect((await site.get('live:one'))?.value).toBe('typed');
  });

  it('creates an item, sets and removes its TTL, deletes it and restores it', async () => {
    await site.set('taken', 'theirs');
    const page = await site.open('');
    const write = async (button: string) => {
      await press(page, button);
      await see(page, /^(Saved|Undid|Deleted)/);
      return site.get('fresh');
    };
    await follow(page, 'New item');
    await field(page, 'Key').fill('taken');
    await field(page).fill('é');
    await press(page, 'Create');
    await see(page, 'taken already exists');
    await field(page, 'Key').fill('fresh');
    const created = await write('Create');
    await page.getByRole('heading', { name: 'fresh' }).waitFor();
    await press(page, 'Set TTL');
    await page.getByLabel('TTL in seconds').fill('9000');
    const expiring = { value: 'é', ttl: expect.closeTo(9000, -3) };
    expect(await write('Save')).toMatchObject({ ...expiring, cas: created?.cas });
    await press(page, 'Never');
    expect(await write('Save')).toMatchObject({ ttl: null });
    expect(await write('Undo')).toMatchObject(expiring);
    await press(page, 'Delete');
    expect(await write('Delete item')).toBeUndefined();
    expect(await write('Undo')).toMatchObject(expiring);
  });

  it.each([
    ['CRLF', '.', 'a\r\nb \r\n'],
    ['a BOM and mixed line endings', '..', '\ufeffa\rb\r\nc\n\\x41 '],
    ['markup', MARKUP, MARKUP],
    ['control and bidi characters', 'a\0\n\xe2\x80\xae +&#%', '\x1b[31m\u202eabc'],
    ['invalid UTF-8', '\xff:\xfe', Buffer.from([0xff, 0, 0xc3, 13, 0x5c])],
    ['JSON that parsing would alter', 'json', '{"a":9007199254740993,  "a":1.0}'],
    ['1 MiB of text', 'large', 'x'.repeat(2 ** 20 - 100)],
    [
      '1 MiB of binary data',
      'blob',
      Buffer.alloc(2 ** 20 - 100, Buffer.from(Array.from({ length: 256 }, (_, i) => i))),
    ],
  ])('shows and edits an item with %s, and changes no other byte', async (_, key, value) => {
    await site.set(key, value);
    const encodedKey = Buffer.from(key, 'latin1').toString('hex').replace(/../g, '%$&');
    const page = await site.open(`#key=${encodedKey}&prefix=${encodedKey}`);
    await appendAndSave(page, '!');
    const stored = await site.get(encodedKey);
    const bytes = stored?.valueBase64 ? Buffer.from(stored.valueBase64, 'base64') : Buffer.from(stored?.value ?? '');
    expect(bytes.equals(Buffer.concat([Buffer.from(value), Buffer.from('!')]))).toBe(true);
    // CodeMirror puts empty images around the part of a long line that is off screen.
    expect(await page.locator('img:not(.cm-widgetBuffer)').count()).toBe(0);
    expect(await page.locator('main').textContent()).not.toContain('\u202e');
    expect(await textOf(page)).not.toContain('\u202e');
  });

  it('shows a label as text, and does not offer to edit a lock', async () => {
    await site.set('lock:markup', lockValue(`${MARKUP}\u202e`), { ttl: 900 });
    const page = await site.open('#view=locks');
    await see(page, `${MARKUP}\\xe2\\x80\\xae`);
    await follow(page, 'lock:markup');
    await see(page, `held by ${MARKUP}`);
    expect(await page.locator('img, textarea, [contenteditable]').count()).toBe(0);
  });

  it('shows a confined user nothing else, and says what is denied', async () => {
    await site.set('billing:1', lockValue('secret'), { ttl: 900 });
    await site.set('shop:stock', '3');
    await site.set('config:currency', 'EUR');
    for (const address of ['#view=locks&prefix=billing:', '#key=billing:1&prefix=shop:']) {
      const denied = await site.open(address, 'shop');
      await see(denied, 'You do not have access');
      expect(await denied.locator('main').textContent()).not.toContain('secret');
    }
    const page = await site.open('', 'shop');
    await see(page, 'User shop');
    await see(page, '2 shown');
    expect(await page.locator('.rows bdi').allTextContents()).toEqual(['config:', 'shop:']);
    await follow(page, 'shop:');
    await follow(page, 'stock');
    await appendAndSave(page, '0');
    await follow(page, 'Locks');
    await see(page, 'No locks are held');
    await page.goto(`${site.origin}/data#key=config:currency`);
    await see(page, 'read-only access');
    await field(page).press('x');
    expect(await textOf(page)).toBe('EUR');
  });

  it('starts a reader at their prefix, and offers them no way to write', async () => {
    await site.set('shop:motto', 'hello');
    const page = await site.open('', 'dana');
    await follow(page, 'motto');
    await see(page, 'hello');
    expect(await page.getByText(/^(Save|Delete|New item|Set TTL)$/).count()).toBe(0);
  });

  it('shows at least 15 keys on a laptop, moves with the arrow keys, and explains an emptied page', async () => {
    await Promise.all(Array.from({ length: 101 }, (_, i) => site.set(`row:${100 + i}`, `value ${i}`)));
    const page = await site.open('#prefix=row:');
    await page.setViewportSize({ width: 1366, height: 650 });
    const [row, list] = [
      await page.getByRole('listitem').nth(15).boundingBox(),
      await page.locator('.results').boundingBox(),
    ];
    expect(row?.y).toBeLessThanOrEqual((list?.y ?? 0) + (list?.height ?? 0));
    for (const key of ['/', 'ArrowDown', 'ArrowDown', 'ArrowDown']) await page.keyboard.press(key);
    await see(page, 'value 2');
    await field(page).press('Escape');
    await page.keyboard.press('ArrowUp');
    await see(page, 'value 1');
    await press(page, 'Next page');
    await site.api.delete('/items/row:200');
    await see(page, 'There are no more');
  });

  it('warns of a new key that is not what it seems', async () => {
    const page = await site.open('#view=new');
    await field(page, 'Key').fill('bin\\x64 ');
    await see(page, /ends with white space.*Double each backslash/);
  });

  it('gives nothing to a page from another origin, even after a login', async () => {
    await site.set('private', 'secret');
    const page = await site.open('#key=private');
    await field(page).waitFor();
    const other = createServer((_, response) =>
      response.end(`<!doctype html><iframe src="${site.origin}/data#key=private"></iframe>`),
    );
    await once(other.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => other.close().closeAllConnections());
    page.removeAllListeners('console');
    await page.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    expect(await page.frames()[1]?.locator('#app').count()).toBe(0);
    const attempt = (path: string, init = {}) =>
      page.evaluate(
        ([url, options]) =>
          fetch(url, { credentials: 'include', ...options }).then(
            (response) => response.text(),
            () => '',
          ),
        [site.origin + path, init] as const,
      );
    for (const path of ['/items?key=private', '/locks?prefix=', '/data']) expect(await attempt(path)).toBe('');
    await attempt('/transactions', {
      method: 'POST',
      mode: 'no-cors',
      body: '{"operations":[{"op":"delete","key":"private"}]}',
    });
    expect((await site.get('private'))?.value).toBe('secret');
  });

  it.each(['before', 'after'])('saves once if the node is killed %s it commits', async (moment) => {
    await site.set(moment, 'old');
    const page = await site.open(`#key=${moment}`);
    await field(page).fill('new');
    await page.route(
      '**/transactions?*',
      async (route) => {
        if (moment === 'after') expect((await route.fetch({ headers: basicAuth('ops') })).status()).toBe(200);
        await site.cluster.kill(1, 'SIGKILL');
        await route.abort('connectionreset');
      },
      { times: 1 },
    );
    await press(page, 'Save');
    await see(page, 'not confirmed yet');
    await see(page, 'may be out of date');
    await site.cluster.start(1);
    await see(page, `Saved ${moment}.`);
    expect((await site.get(moment))?.value).toBe('new');
    expect(await editsOf(moment)).toHaveLength(1);
  });

  it('edits compact JSON formatted, shows where it is broken, and saves it compact', async () => {
    await site.set('valid', '{"a":9007199254740993,"a":1.0,"b":"x y"}');
    const page = await site.open('#key=valid');
    for (const key of ['ArrowDown', 'End', 'Backspace']) await field(page).press(key);
    await see(page, /no longer a valid JSON.*line 3/);
    expect(await page.getByText('valid JSON').count()).toBe(1);
    await page.keyboard.type('7,');
    await press(page, 'Save');
    await see(page, 'Saved valid.');
    await press(page, 'Formatted');
    const compact = '{"a":90071992547409937,"a":1.0,"b":"x y"}';
    expect([await textOf(page), (await site.get('valid'))?.value]).toEqual([compact, compact]);
  });

  it('labels its data without a majority, and reports an abandoned save as unknown', async () => {
    await site.set('outage', 'old');
    const page = await site.open('#key=outage');
    await field(page).fill('new');
    for (const id of [2, 3]) site.cluster.pause(id);
    await press(page, 'Save');
    await see(page, 'may be out of date');
    await see(page, /^The node is unavailable, or cannot reach a majority/);
    expect(await page.locator('main').textContent()).not.toMatch(/nothing was changed|requestId/i);
    await site.cluster.kill(1, 'SIGKILL');
    await press(page, 'Stop waiting');
    await see(page, 'The outcome is unknown');
    await site.cluster.heal();
    await see(page, /^Live$/);
    expect(await textOf(page)).toBe('new');
    expect((await editsOf('outage')).length).toBeLessThanOrEqual(1);
  });

  it('is replaced by a hint on the live page of a node without HTTP', async () => {
    const cluster = await startCluster({ nodes: 1 });
    onTestFinished(() => cluster.stop());
    const page = await site.open(`http://127.0.0.1:${cluster.node(1).adminPort}/`);
    await follow(page, 'Data');
    await see(page, 'httpPort');
  });
});

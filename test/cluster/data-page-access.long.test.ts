import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CHROMIUM, hasBrowser } from '../support/browser.ts';
import { basicAuth, passwordOf } from '../support/users.ts';
import { type DataSite, field, lockValue, press, see, startDataSite, textOf, USERS } from './data-page.ts';

/** What the data page shows to a user who may not read everything, or who loses access while it is open. */

/** Includes the text of the editor's shadow tree. */
const shows = async (page: Page, text: string | RegExp) => (await page.getByText(text).count()) > 0;

describe.skipIf(!hasBrowser)(`access to the data page (skipped without ${CHROMIUM})`, () => {
  let site: DataSite;
  let users = 0;
  beforeAll(async () => {
    site = await startDataSite(1);
    await site.set('shop:motto', 'confidential');
  });
  afterAll(() => site?.stop());

  const untilAdmitted = (user: string, password?: string) =>
    expect.poll(async () => (await site.api.get('/whoami', { headers: basicAuth(user, password) })).ok()).toBe(true);

  async function addUser(grants: object) {
    const user = `user${++users}`;
    site.setUsers({ ...USERS, [user]: grants });
    await untilAdmitted(user);
    return user;
  }

  it('does not say that there are no locks or items, if the user cannot read them all', async () => {
    await site.set('lock:deploy', lockValue('web-1'), { ttl: 3600 });
    const user = await addUser({ read: ['empty:'] });
    const noteAt = async (address: string, name: string) =>
      (await site.open(address, name)).locator('.results .note').textContent();
    expect({
      locks: await noteAt('#view=locks', user),
      items: await noteAt('#separator=', user),
      readable: await noteAt('#view=locks&prefix=empty:', user),
    }).toEqual({
      locks: 'No locks are held under “empty:”. You cannot see locks under other prefixes.',
      items: 'There are no items under “empty:”. You cannot see items under other prefixes.',
      readable: 'No locks are held under this prefix.',
    });
  });

  it('hides an item once its grant is removed, and keeps the edit for when the grant is back', async () => {
    const user = await addUser({ write: ['shop:'] });
    const page = await site.open('#key=shop:motto', user);
    for (const key of ['End', '!']) await field(page).press(key);
    site.setUsers({ ...USERS, [user]: { read: ['config:'] } });
    await see(page, 'You can read keys under “config:”');
    expect(await shows(page, /confidential|read-only access|CAS/)).toBe(false);
    site.setUsers({ ...USERS, [user]: { write: ['shop:'] } });
    await see(page, 'New item');
    await expect.poll(() => textOf(page)).toBe('confidential!');
    expect(await shows(page, /do not have access/)).toBe(false);
  });

  it('shows neither data nor grants to a user who has been removed', async () => {
    const user = await addUser({ write: ['shop:'] });
    const page = await site.open('#key=shop:motto', user);
    await see(page, 'confidential');
    await press(page, 'Delete');
    site.setUsers(USERS);
    await see(page, /^(No access|Logged out)$/);
    expect(await shows(page, new RegExp(`confidential|motto|You can read|New item|${user}`))).toBe(false);
  });

  it.for([
    ['without', {}],
    ['with', { anonymous: { read: ['public:'] } }],
  ] as const)('asks for a changed password %s an anonymous user, without blaming the node', async ([, others]) => {
    const user = await addUser({ write: ['shop:'] });
    const page = await site.open('about:blank', null);
    // Headless Chromium has no login prompt, but DevTools can hold a challenge as the prompt does.
    const session = await page.context().newCDPSession(page);
    const prompts: string[] = [];
    session.on('Fetch.requestPaused', ({ requestId }) =>
      session.send('Fetch.continueRequest', { requestId }).catch(() => {}),
    );
    session.on('Fetch.authRequired', ({ requestId }) => prompts.push(requestId));
    await session.send('Fetch.enable', { handleAuthRequests: true });
    async function answer(password: string) {
      await expect.poll(() => prompts.length).toBeGreaterThan(0);
      const authChallengeResponse = { response: 'ProvideCredentials', username: user, password } as const;
      // The page may have given up on an earlier request.
      for (const requestId of prompts.splice(0))
        await session.send('Fetch.continueWithAuth', { requestId, authChallengeResponse }).catch(() => {});
    }
    await page.clock.install();
    await Promise.all([page.goto(`${site.origin}/data#key=shop:motto`), answer(passwordOf(user))]);
    for (const key of ['End', '!']) await field(page).press(key);

    site.setUsers({ ...USERS, ...others, [user]: { write: ['shop:'] } }, { [user]: 'another-password' });
    await see(page, 'Your login is no longer valid');
    await press(page, 'Log in');
    await expect.poll(() => prompts.length).toBeGreaterThan(0);
    await page.clock.fastForward('05:00');
    expect(await shows(page, /confidential|slow to respond|not responding/)).toBe(false);
    await answer('another-password');
    await see(page, /^Live$/);
    expect(await textOf(page)).toBe('confidential!');
  });
});

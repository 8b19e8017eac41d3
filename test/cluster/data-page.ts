import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type BrowserContextOptions, type Page, request } from 'playwright-core';
import { expect, onTestFinished } from 'vitest';
import { openTab } from '../support/browser.ts';
import { createCluster, untilAllVote, untilHighestLevel } from '../support/cluster.ts';
import { basicAuth, passwordOf } from '../support/users.ts';

/** A browser, and a cluster with TLS, passwords and permissions, for the tests of the data page. */

export const USERS = {
  ops: { write: [''], admin: 'full' },
  app: { write: [''] },
  dana: { read: ['shop:'] },
  shop: { write: ['shop:'], read: ['config:'] },
};

export type DataSite = Awaited<ReturnType<typeof startDataSite>>;

export async function startDataSite(nodes: number) {
  const settings = { permissionsFile: 'permissions.json', requestTimeoutMs: 10_000 };
  const cluster = await createCluster({ nodes, secure: true, httpOrigins: [], settings });
  const inFolder = (name: string) => join(cluster.folder, name);
  function replaceFile(name: string, content: string) {
    writeFileSync(inFolder('next'), content);
    renameSync(inFolder('next'), inFolder(name));
  }
  /** Running nodes notice the change within seconds. */
  function setUsers(users: Record<string, object>, passwords: Record<string, string> = {}) {
    replaceFile('permissions.json', JSON.stringify({ users }));
    const names = Object.keys(users).filter((user) => user !== 'anonymous');
    const logins = names.map((user) => `${user}:${passwords[user] ?? passwordOf(user)}\n`);
    replaceFile('passwords', logins.join(''));
  }
  setUsers(USERS);
  // The browser uses node 1, and presents a certificate only to the admin port.
  const config = JSON.parse(readFileSync(cluster.file, 'utf8'));
  config.tls.clients = 'encrypted';
  writeFileSync(cluster.file, JSON.stringify(config));
  await Promise.all(cluster.nodes.map(({ id }) => cluster.start(id)));
  await untilAllVote(cluster);
  await untilHighestLevel(cluster);
  const origin = `https://127.0.0.1:${cluster.node(1).httpPort}`;
  const admin = {
    origin: `https://127.0.0.1:${cluster.node(1).adminPort}`,
    certPath: inFolder('certs/admin.crt'),
    keyPath: inFolder('certs/admin.key'),
  };
  const api = await request.newContext({
    baseURL: origin,
    ignoreHTTPSErrors: true,
    extraHTTPHeaders: basicAuth('app'),
  });
  const { browser } = await openTab();
  return {
    cluster,
    origin,
    api,
    setUsers,
    /** Writes as another user. `key` has one character per byte. */
    async set(key: string, value: string | Buffer, fields: { ttl?: number; flags?: number } = {}) {
      const operations = [
        { op: 'set', keyBase64: btoa(key), valueBase64: Buffer.from(value).toString('base64'), ...fields },
      ];
      expect(await (await api.post('/transactions', { data: { operations } })).text()).toContain('"stored"');
    },
    async get(
      encodedKey: string,
    ): Promise<{ value?: string; valueBase64?: string; ttl: number | null; cas: string } | undefined> {
      return (await (await api.get(`/items?key=${encodedKey}`)).json()).items[0];
    },
    /** Opens an address relative to the data page, and answers the login prompt as `user`. */
    async open(address: string, user: string | null = 'ops', device: BrowserContextOptions = {}): Promise<Page> {
      const login = user !== null && { httpCredentials: { username: user, password: passwordOf(user) } };
      const clientCertificates = address.startsWith(admin.origin) ? [admin] : [];
      const page = await browser.newPage({ ignoreHTTPSErrors: true, clientCertificates, ...login, ...device });
      page.setDefaultTimeout(60_000);
      const errors: string[] = [];
      page.on('pageerror', (error) => errors.push(String(error)));
      page.on('console', (message) => /Content.Security.Policy/.test(message.text()) && errors.push(message.text()));
      onTestFinished(async () => {
        await page.close();
        expect(errors).toEqual([]);
      });
      await page.goto(new URL(address, `${origin}/data`).href);
      return page;
    },
    async stop() {
      await browser.close();
      await api.dispose();
      await cluster.stop();
    },
  };
}

export const field = (page: Page, name = 'Value') => page.getByRole('textbox', { name, exact: true });
/** The lines of the editor that are on screen. */
export const textOf = async (page: Page) => (await field(page).locator('.cm-line').allTextContents()).join('\n');
export const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();
export const follow = (page: Page, name: string) => page.getByRole('link', { name }).click();
export const see = (page: Page, text: string | RegExp) =>
  page.getByText(text).filter({ visible: true }).first().waitFor();
export const lockValue = (label: string) => `10cc10cc-52f1-8d0e-9a41-7be0c3f5d218 ${label}`;

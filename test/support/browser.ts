import { existsSync } from 'node:fs';
import { type Browser, chromium, type Page, type ViewportSize } from 'playwright-core';

/** A real browser for page tests, which are skipped if it is not installed. */
export const CHROMIUM = '/usr/bin/chromium';
export const hasBrowser = existsSync(CHROMIUM);

const SCREEN = { width: 1280, height: 720 };

/**
 * A browser with one tab, shared by all tests in a file, because opening a tab takes longer than most tests. Our pages
 * store nothing in the browser, so each document starts fresh.
 */
export interface Tab {
  readonly browser: Browser;
  readonly page: Page;
  /** The errors in the most recently opened document. */
  readonly faults: readonly string[];
  /** The hosts that the tab has sent requests to. */
  readonly hosts: ReadonlySet<string>;
  /** Opens a new document, even if only the fragment of the address differs. */
  open(url: string, viewport?: ViewportSize): Promise<void>;
  close(): Promise<void>;
}

export async function openTab(): Promise<Tab> {
  // Chromium's sandbox needs privileges that containers rarely have. The browser only loads our own pages.
  const browser = await chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox', '--disable-gpu'] });
  const page = await browser.newPage();
  const faults: string[] = [];
  const hosts = new Set<string>();
  page.on('console', (message) => faults.push(message.text()));
  page.on('pageerror', (error) => faults.push(String(error)));
  page.on('request', (request) => {
    if (!request.url().startsWith('data:')) hosts.add(new URL(request.url()).host);
  });
  return {
    ...{ browser, page, faults, hosts },
    async open(url, viewport = SCREEN) {
      // Unload the previous document, so that it can't report any more errors.
      await page.goto('about:blank');
      faults.length = 0;
      hosts.clear();
      await page.setViewportSize(viewport);
      await page.goto(url);
    },
    close: () => browser.close(),
  };
}

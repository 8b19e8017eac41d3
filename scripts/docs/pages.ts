import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { cliSections } from './cli.ts';
import { replaceSections } from './markdown.ts';
import { renderMetricsPage } from './metrics.ts';
import { settingsSections } from './settings.ts';

/** The pages of the manual that have generated parts. */

export interface GeneratedPage {
  /** Relative to the repository. */
  readonly path: string;
  /** Returns the page's up-to-date text. */
  render(): string | Promise<string>;
}

export const absolutePath = (path: string) => resolve(import.meta.dirname, '../..', path);

/** A hand-written page with generated sections. */
function withSections(path: string, sections: () => Record<string, string>): GeneratedPage {
  return { path, render: () => replaceSections(readFileSync(absolutePath(path), 'utf8'), sections()) };
}

export const GENERATED_PAGES: readonly GeneratedPage[] = [
  withSections('docs/reference/cli.md', cliSections),
  withSections('docs/reference/configuration.md', settingsSections),
  { path: 'docs/reference/metrics.md', render: renderMetricsPage },
];

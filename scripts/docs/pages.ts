import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { permissionsSchema } from '../../src/config/permissions-file.ts';
import { buildOpenApiDocument } from '../../src/http/openapi.ts';
import { drawBenchmarkChart } from './benchmark-chart.ts';
import { cliSections } from './cli.ts';
import { replaceSections } from './markdown.ts';
import { renderMetricsPage } from './metrics.ts';
import { jsonSchema, renderConfigType } from './schemas.ts';
import { settingsSections } from './settings.ts';

/** The pages of the manual that have generated parts, and the other files that are generated from the source. */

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

function jsonFile(path: string, content: () => object): GeneratedPage {
  return { path, render: () => `${JSON.stringify(content(), null, 2)}\n` };
}

/** `cluster.schema.json` comes first, because the reference of the settings is generated from it. */
export const GENERATED_PAGES: readonly GeneratedPage[] = [
  jsonFile('cluster.schema.json', jsonSchema),
  jsonFile('permissions.schema.json', () => ({
    ...jsonSchema(permissionsSchema, 'src/config/permissions-file.ts'),
    // Keywords of VS Code's JSON language server, which otherwise marks comments and trailing commas as errors.
    allowComments: true,
    allowTrailingCommas: true,
  })),
  { path: 'src/config/cluster-config.ts', render: renderConfigType },
  jsonFile('docs/openapi.json', buildOpenApiDocument),
  withSections('docs/reference/cli.md', cliSections),
  withSections('docs/reference/configuration.md', settingsSections),
  { path: 'docs/reference/metrics.md', render: renderMetricsPage },
  {
    path: 'docs/images/benchmarks.svg',
    render: () => drawBenchmarkChart(readFileSync(absolutePath('docs/reference/benchmarks.md'), 'utf8')),
  },
];

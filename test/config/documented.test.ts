import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, it } from 'vitest';
import { configSchema } from '../../src/config/schema.ts';

/** Settings that are explained in the text above the table instead of in it. */
const EXPLAINED = ['cluster', 'nodes', 'dataDir'];

it('docs/configuration.md lists every setting with its default', () => {
  const page = readFileSync(resolve(import.meta.dirname, '../../docs/configuration.md'), 'utf8');
  const [, table = ''] = page.split('## Settings');
  const rows = [...table.matchAll(/^\| `([\w.]+)` \| `?([^|`]+?)`? \|/gm)].map(([, name = '', value = '']) => [
    name,
    value,
  ]);
  const node = { id: 1, host: 'localhost', clientPort: 1, peerPort: 2, adminPort: 3 };
  const { limits, ...others } = configSchema.parse({ cluster: 'a', nodes: [node] });
  const settings = {
    ...others,
    ...Object.fromEntries(Object.entries(limits).map(([name, value]) => [`limits.${name}`, value])),
  };
  const expected = Object.entries(settings).filter(([name]) => !EXPLAINED.includes(name));
  const optional = Object.keys(configSchema.shape).filter((name) => !(name in others) && name !== 'limits');
  const all = [...expected.map(([name, value]) => [name, `${value}`]), ...optional.map((name) => [name, 'none'])];
  expect(rows.toSorted()).toEqual(all.toSorted());
});

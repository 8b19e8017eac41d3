import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { ENV_VARIABLES, readEnvironment, validateConfigObject } from '../../src/config/load.ts';
import { nodeSchema } from '../../src/config/schema.ts';

const page = readFileSync(resolve(import.meta.dirname, '../../docs/reference/configuration.md'), 'utf8');

describe('docs/reference/configuration.md', () => {
  it('lists every setting', () => {
    const listed = [...page.matchAll(/^\| `([\w.[\]]+)` \|/gm)].map(([, name]) => name);
    const settings = [
      ...ENV_VARIABLES.map(({ path }) => path.join('.')),
      ...Object.keys(nodeSchema.shape).map((name) => `nodes[].${name}`),
    ];
    expect(settings.filter((name) => !listed.includes(name))).toEqual([]);
  });

  it('starts with a valid configuration', () => {
    const [, example = ''] = /^```json\n([\s\S]*?)^```$/m.exec(page) ?? [];
    expect(validateConfigObject(JSON.parse(example)).warnings).toEqual([]);
  });

  it('names only environment variables that exist', () => {
    const names = page.match(/\bRAFTKV_[A-Z_]+/g) ?? [];
    expect(names).not.toEqual([]);
    expect(readEnvironment(Object.fromEntries(names.map((name) => [name, '1']))).warnings).toEqual([]);
  });
});

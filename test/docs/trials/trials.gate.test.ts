/** A recipe has the guarantees of a method. Each function or script that users copy needs a row in one of the tables. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { BACKUPS } from './backups.ts';
import { CACHING } from './caching.ts';
import { GUIDES } from './guides.ts';
import { LANGUAGES } from './languages.ts';
import { MONEY } from './money.ts';
import { RECIPES } from './recipes.ts';
import { ARRIVALS, newTrialContext, ROOT, slowAt, type Table } from './trial.ts';

const TABLE: Table = { ...MONEY, ...RECIPES, ...GUIDES, ...CACHING, ...LANGUAGES, ...BACKUPS };

/** These take their guarantees from several calls, as a recipe does. */
const LIBRARY_FUNCTIONS = ['raftkv runOnce', 'raftkv charge', 'raftkv runEveryPeriod'];

const filesIn = (folder: string) => readdirSync(join(ROOT, folder)).map((name) => `${folder}/${name}`);
const namesIn = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map((match) => match.findLast(Boolean));

/** A module offers what it exports, a page the functions and scripts that it shows, and any other example itself. */
function recipesIn(file: string): string[] {
  const text = readFileSync(join(ROOT, file), 'utf8');
  if (file.endsWith('.json')) return [];
  if (file.startsWith('examples/')) {
    const exported = namesIn(text, /^export (?:async )?function\*? (\w+)/gm);
    return exported.length === 0 ? [file] : exported.map((name) => `${file} ${name}`);
  }
  const shown =
    /^(?:export )?(?:async )?(?:function\*?|class|def) (\w+)|^const (\w+) = (?:async )?\(.*\) =>|^# ([\w-]+\.sh)\b/gm;
  const blocks = [...text.matchAll(/^```\w.*\n([\s\S]*?)^```$/gm)].map(([, block = '']) => block);
  return namesIn(blocks.join('\n'), shown).map((name) => `${file} ${name}`);
}

it('every recipe of the examples and the guides has its trials', () => {
  const recipes = [...filesIn('examples'), ...filesIn('docs/guides')].filter((file) => /\.\w+$/.test(file));
  const named = Object.keys(TABLE).filter((row) => !row.includes('#'));
  expect(named.sort()).toEqual([...new Set([...LIBRARY_FUNCTIONS, ...recipes.flatMap(recipesIn)])].sort());
});

describe.for(Object.entries(TABLE))('%s', ([, { repeats, expires, grows, inputs, lacks }]) => {
  const trial = (name: string, test: () => Promise<unknown>) =>
    it(name, ({ skip }) => {
      skip(Boolean(lacks), `no ${lacks} on this machine`);
      expect.hasAssertions();
      return test();
    });

  it('says why a trial does not apply', () => {
    const reasons = [repeats, expires, grows, inputs].filter((each) => typeof each === 'string');
    expect(reasons.filter((reason) => !reason.includes(' '))).toEqual([]);
  });

  if (typeof repeats === 'function')
    for (const [arrival, repeatOn] of Object.entries(ARRIVALS))
      trial(`is right if its request arrives ${arrival}`, async () => {
        const context = await newTrialContext();
        await repeats({ ...context, repeat: repeatOn(context) });
      });

  if (typeof expires === 'function')
    trial('is right if a TTL ends between any two of its steps', async () => {
      for (let position = 0, hasMore = true; hasMore; position++) {
        const context = await newTrialContext();
        const { slow, wasReached } = slowAt(context, position);
        await expires({ ...context, slow });
        hasMore = wasReached();
      }
    });

  if (typeof grows === 'function') trial('is right with much more data', async () => grows(await newTrialContext()));
  if (typeof inputs === 'function') trial('is right with unusual inputs', async () => inputs(await newTrialContext()));
});

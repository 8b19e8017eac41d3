import { expect, it } from 'vitest';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';

it('replays a seed exactly, with copies that are served and copies that are late', { tags: 'long' }, async () => {
  const [first, second] = [await runChecked(1, runSeed), await runChecked(1, runSeed)];
  expect(second.traceHash).toBe(first.traceHash);
  expect(Object.keys(first.counts)).toEqual(expect.arrayContaining(['PUT 204', 'PUT 503 REQUEST_DELAYED']));
});

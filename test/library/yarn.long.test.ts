import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { installWithYarn } from '../support/yarn.ts';
import { EXPECTED, programUsing } from './every-export.ts';

/** Uses the packed package under Yarn's Plug'n'Play. test/cli/installed.long.test.ts runs every command there. */

const PRINT = 'useEveryExport().then((result) => console.log(JSON.stringify(result)));';

let project: string;
let yarn: Awaited<ReturnType<typeof installWithYarn>>;
beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'raftkv-yarn-'));
  yarn = await installWithYarn(project, { 'express-session': '1.19.0' });
});
afterAll(() => rmSync(project, { recursive: true }));
beforeEach(({ skip }) => skip(yarn === null, 'npm could not install Yarn'));

it.each([
  ['import', 'main.mjs'],
  ['require', 'main.cjs'],
] as const)('every export works with %s', async (loader, file) => {
  writeFileSync(join(project, file), programUsing(loader) + PRINT);
  expect(JSON.parse((await yarn?.('node', file)) ?? '')).toEqual(EXPECTED);
});

it('`yarn raftkv` writes files', async () => {
  expect(await yarn?.('raftkv', 'init')).toContain('Created cluster.json');
  expect(JSON.parse(readFileSync(join(project, 'cluster.json'), 'utf8')).nodes).toHaveLength(3);
});

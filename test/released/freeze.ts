/**
 * Records the interface of this built checkout as that of a release. `npm run release` runs it:
 *
 *   npx tsx test/released/freeze.ts VERSION
 */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { FOLDER_VARIABLE, PARTS, readRecord, recordPath, recordsIn } from './releases.ts';

const FILES = ['names', 'cluster.gate', 'types.gate'].map((name) => `test/released/${name}.test.ts`);
/** The tests that compare this checkout with the record, and save what they find. */
const TESTS = [...FILES, '-t', 'every (released name|type|export)'];

const [version] = process.argv.slice(2);
if (version === undefined) throw new Error('name the version of the release');
const found = mkdtempSync(join(tmpdir(), 'raftkv-names-'));
const npx = (...args: string[]) =>
  execFileSync('npx', args, { env: { ...process.env, [FOLDER_VARIABLE]: found }, stdio: 'inherit' });
try {
  // The old record is replaced only if the tests pass against it. Otherwise, recording would hide a removal.
  npx('vitest', 'run', ...TESTS);
  for (const part of PARTS) cpSync(join(found, `${part}.json`), recordPath(`names/${part}.json`));

  const types: unknown = JSON.parse(readFileSync(join(found, 'types.json'), 'utf8'));
  if (!recordsIn('types').some((file) => isDeepStrictEqual(JSON.parse(readRecord(file)), types)))
    cpSync(join(found, 'types.json'), recordPath(`types/${version}.json`));

  const program = recordPath('programs/unreleased.ts');
  if (existsSync(program)) renameSync(program, recordPath(`programs/${version}.ts`));
  npx('biome', 'format', '--write', 'test/released');
  // A recorded name that depends on timing would fail later runs.
  npx('vitest', 'run', ...TESTS);
} finally {
  rmSync(found, { recursive: true });
}

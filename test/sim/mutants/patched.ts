import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Change } from './mutant.ts';
import { bodyOf, declarationOf, occurrencesOf, type Range } from './source.ts';

/** The repository. */
export const root = fileURLToPath(new URL('../../../', import.meta.url));

/**
 * Returns the files below `src/` that are changed, with their new text. Throws if a change does not match exactly once.
 * `name` is for the error.
 */
export function changed(name: string, changes: readonly Change[]): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  for (const change of changes) {
    const { file } = change;
    const text = files.get(file) ?? readFileSync(join(root, 'src', file), 'utf8');
    try {
      const { from, to } = placeOf(change, text);
      const replacement = 'body' in change ? `\n${change.body}\n` : change.replace;
      files.set(file, text.slice(0, from) + replacement + text.slice(to));
    } catch (error) {
      throw new Error(`${name} does not fit src/${file}: ${error instanceof Error ? error.message : error}`);
    }
  }
  return files;
}

function placeOf(change: Change, text: string): Range {
  const { within } = change;
  const range = within === undefined ? { from: 0, to: text.length } : declarationOf(within, text);
  if ('body' in change) return bodyOf(range, text);
  const [place, ...others] = occurrencesOf(change.find, text, range);
  if (place !== undefined && others.length === 0) return place;
  throw new Error(`${place === undefined ? 0 : 1 + others.length} of: ${change.find}`);
}

/**
 * Copies this project to `folder`, replacing the given files under `src/`. The simulator and the tests can run in the
 * copy.
 */
export function copyProject(folder: string, files: ReadonlyMap<string, string>): void {
  for (const part of ['src', 'test', 'scripts', 'package.json', 'vitest.config.ts'])
    cpSync(join(root, part), join(folder, part), { recursive: true });
  // The tests of the library import the built package.
  for (const part of ['node_modules', 'dist']) symlinkSync(join(root, part), join(folder, part));
  writeSources(folder, files);
  // Type-check only what the simulator needs, because other tests may refer to names that the changed source lacks.
  const configuration = {
    extends: join(root, 'tsconfig.json'),
    include: ['src', 'test/sim/worker.ts'],
    exclude: ['src/page'],
  };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(configuration));
}

/** Writes files under the `src/` of a project copy. */
export function writeSources(folder: string, files: ReadonlyMap<string, string>): void {
  for (const [file, text] of files) writeFileSync(join(folder, 'src', file), text);
}

/** Checks that planted bugs still compile. The text that one replaces can stay while a name that it uses is gone. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { outputOf } from '../unit-tests.ts';
import { changesOf, patched } from './all-mutants.ts';
import type { Mutant } from './mutant.ts';
import { copyProject, root, writeSources } from './patched.ts';

/** A planted bug may leave unreachable or unused code behind. */
const ALLOWED = ['--allowUnreachableCode', 'true', '--noUnusedLocals', 'false', '--noUnusedParameters', 'false'];

/** Returns the compiler's messages about these files below the `src/` of a project copy, and about their imports. */
export function typeErrorsIn(folder: string, files: readonly string[]): Promise<string> {
  const include = files.map((file) => `src/${file}`);
  writeFileSync(join(folder, 'mutant.json'), JSON.stringify({ extends: './tsconfig.json', exclude: [], include }));
  return outputOf([join(root, 'node_modules/typescript/bin/tsc'), '--noEmit', '-p', 'mutant.json', ...ALLOWED], folder);
}

/** Returns the compiler's messages, by the name of each mutant that has any. */
export async function findTypeErrors(mutants: readonly Mutant[]): Promise<Record<string, string>> {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-mutants-'));
  try {
    copyProject(folder, new Map());
    const errorsByName: Record<string, string> = {};
    for (const mutant of await findSuspects(mutants, folder)) {
      const files = patched(mutant);
      writeSources(folder, files);
      const errors = await typeErrorsIn(folder, filesOf(mutant));
      if (errors !== '') errorsByName[mutant.name] = errors;
      writeSources(
        folder,
        new Map([...files.keys()].map((file) => [file, readFileSync(join(root, 'src', file), 'utf8')])),
      );
    }
    return errorsByName;
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const filesOf = (mutant: Mutant): string[] => changesOf(mutant).map(({ file }) => file);

/**
 * Compiles all mutants in one run, each changed file beside its original, because a run for each takes many minutes.
 * Imports still lead to the originals, so a suspect may compile once its files replace them.
 */
async function findSuspects(mutants: readonly Mutant[], folder: string): Promise<Mutant[]> {
  const suffixOf = ({ name }: Mutant) => `.${name}.ts`;
  const copies = new Map(
    mutants.flatMap((mutant) =>
      [...patched(mutant)]
        .filter(([file]) => filesOf(mutant).includes(file))
        .map(([file, text]) => [file + suffixOf(mutant), text] as const),
    ),
  );
  writeSources(folder, copies);
  const errors = await typeErrorsIn(folder, [...copies.keys()]);
  const suspects = mutants.filter((mutant) => errors.includes(`${suffixOf(mutant)}(`));
  if (errors !== '' && suspects.length === 0) throw new Error(`the source does not compile:\n${errors}`);
  return suspects;
}

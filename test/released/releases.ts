import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE } from '../support/releases.ts';
import { lostNames, type Names } from './names.ts';

/**
 * Reads the record of the released interface, which `freeze.ts` extends:
 *
 *   names/      the names of the last release, which include those of every earlier one
 *   types/      each distinct set of the library's types, named after its first release
 *   programs/   applications that use the library's exports, named likewise
 *
 * Edit it only for a correction that the changelog lists. Delete a file once a later one covers it.
 */
export const PARTS = ['commands', 'protocol', 'cluster', 'tools'] as const;
type Part = (typeof PARTS)[number];

/** The environment variable with the directory to which the current lists are written, for `freeze.ts`. */
export const FOLDER_VARIABLE = 'NAMES_FOLDER';

export const recordPath = (file: string) => join(import.meta.dirname, file);
export const readRecord = (file: string) => readFileSync(recordPath(file), 'utf8');
export const recordsIn = (folder: 'types' | 'programs') =>
  readdirSync(recordPath(folder)).map((name) => `${folder}/${name}`);

export function saveIfRecording(part: Part | 'types', today: object): void {
  const folder = process.env[FOLDER_VARIABLE];
  if (folder !== undefined) writeFileSync(join(folder, `${part}.json`), JSON.stringify(today));
}

/** Returns a sentence for each released name that no longer exists. */
export function lostSinceReleases(part: Part, today: Names): string[] {
  saveIfRecording(part, today);
  const released: Names = JSON.parse(readRecord(`names/${part}.json`));
  return lostNames(LAST_RELEASE.version, released, today);
}

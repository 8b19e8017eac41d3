import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { releaseOf } from '../support/releases.ts';
import { lostNames, type Names } from './names.ts';

/**
 * Reads the frozen lists of names, which `freeze.ts` writes to one directory per released commit. They never change.
 */

/** Identifies a file in a release's directory. */
type Part = 'commands' | 'protocol' | 'cluster' | 'tools';

/** These releases had none of the features in `tools.json`. */
const WITHOUT_TOOLS: readonly string[] = [releaseOf('0.1.0').commit, releaseOf('0.2.0').commit];

/** A name that was wrong in a release and has since been corrected. An application that relied on it was wrong too. */
interface Correction {
  readonly subject: string;
  /** Empty if the correction covers the whole subject. */
  readonly name: string;
  readonly reason: string;
}

const CORRECTIONS: readonly Correction[] = [
  {
    subject: 'text protocol',
    name: 'delete none 5',
    reason: 'memcached deletes, and clients that send a time would read the old item',
  },
];

/** The environment variable with the directory to which the current lists are written, for `freeze.ts`. */
export const FOLDER_VARIABLE = 'NAMES_FOLDER';

export const releases: readonly string[] = readdirSync(import.meta.dirname, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name);

/** Returns a sentence for each released name that no longer exists. */
export function lostSinceReleases(part: Part, today: Names): string[] {
  const folder = process.env[FOLDER_VARIABLE];
  if (folder !== undefined) writeFileSync(join(folder, `${part}.json`), JSON.stringify(today));
  const lost = releases.flatMap((release) => {
    if (part === 'tools' && WITHOUT_TOOLS.includes(release)) return [];
    const file = join(import.meta.dirname, release, `${part}.json`);
    return lostNames(release, JSON.parse(readFileSync(file, 'utf8')), today);
  });
  const isCorrected = (subject: string, name: string) =>
    CORRECTIONS.some((each) => each.subject === subject && each.name === name);
  return lost.filter(({ subject, name }) => !isCorrected(subject, name)).map(({ sentence }) => sentence);
}

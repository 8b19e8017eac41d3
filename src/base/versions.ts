import { RaftkvError } from './errors.ts';
import { printable } from './logger.ts';

/**
 * The versions on which nodes have to agree, as one series of numbers; `docs/versions.md` says how nodes of two
 * versions work together. 4 is the version of the first release.
 */

/** The level of a log before its first level entry. */
export const FIRST_LEVEL = 4;

interface VersionSupport {
  /** The versions of the links between nodes that it speaks. */
  readonly oldestSpoken: number;
  readonly newestSpoken: number;
  /**
   * Ascending: the versions that brought a new rule for the log, such as an operation. A rule is used from the moment
   * that the level of the cluster, which is part of the replicated state, has reached its version.
   */
  readonly logLevels: readonly number[];
}

/**
 * What this program speaks and knows. To be read anew each time, so that a test can take the part of another program.
 */
export const thisProgram: VersionSupport = { oldestSpoken: 5, newestSpoken: 6, logLevels: [FIRST_LEVEL, 5, 6] };

/** What to do about data that a newer program wrote. */
export const NEWER = 'Start the release of raftkv that wrote it, or a newer one.';

/** The highest level whose rules this program and one that speaks `newestSpoken` both know. */
export function levelFor(newestSpoken: number): number {
  return thisProgram.logLevels.findLast((level) => level <= newestSpoken) ?? FIRST_LEVEL;
}

/** The highest level whose rules this program knows. */
export function highestLevel(): number {
  return levelFor(thisProgram.newestSpoken);
}

/**
 * What `holder` holds can only be applied by programs that know its level. All others must not get past it.
 * @throws RaftkvError FORMAT_UNSUPPORTED
 */
export function checkLevel(level: number, subject: string): void {
  if (level <= highestLevel()) return;
  const known = `this program knows levels up to ${highestLevel()}`;
  throw new RaftkvError('FORMAT_UNSUPPORTED', `${subject} is of level ${level}; ${known}; nothing was changed`, NEWER);
}

/**
 * The versions of a file format that this program reads; it writes the newest. What a release has written stays
 * readable, so `oldest` is the version of the first release for good.
 */
export interface FormatVersions {
  readonly oldest: number;
  readonly newest: number;
}

/**
 * Returns why a file cannot be read; null if its version is known. To be asked before anything is changed.
 * @param format as in `log format`
 * @param writer see `newerRemedy`
 */
export function faultOfVersion(
  path: string,
  format: string,
  version: number,
  { oldest, newest }: FormatVersions,
  writer = '',
): RaftkvError | null {
  const unsupported = (reads: string, remedy: string) => {
    const message = `${path} has ${format} ${version}, and this program reads ${reads}; nothing was changed`;
    return new RaftkvError('FORMAT_UNSUPPORTED', message, remedy);
  };
  if (version > newest) return unsupported(`up to ${newest}`, newerRemedy(writer));
  if (version < oldest) return unsupported(`${oldest} and later`, OLDER_DATA_REMEDY);
  return null;
}

/** No release has written such data, but many a build of the time before. */
const OLDER_DATA_REMEDY =
  'Start the build that wrote it, beside a new cluster, and take over its items with `raftkv copy`.';

/**
 * What to do about data that a newer program wrote.
 * @param writer that program, as `describeVersion` names it; empty if it is not known
 */
export function newerRemedy(writer = ''): string {
  return writer === '' ? NEWER : `Start raftkv ${printable(writer)}, or a newer one.`;
}

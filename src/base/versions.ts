import { RaftkvError } from './errors.ts';
import { printable } from './printable.ts';

/**
 * Version numbers and compatibility checks. Peer protocol versions and cluster levels (feature versions) share one
 * numbering, in which 4 is the first release. `docs/internals/formats.md` explains how different versions work
 * together.
 */

/** The cluster level in effect until a log entry raises it. */
export const FIRST_LEVEL = 4;
/** The cluster level from which writes can have request IDs. */
export const REQUEST_ID_LEVEL = 10;
/** The cluster level from which sums can have bounds, and counters are stored without padding. */
export const BOUND_LEVEL = 11;
/** The cluster level from which a sum with a bound reads its counter as signed. */
export const SIGNED_BOUND_LEVEL = 12;

interface VersionSupport {
  /** The range of peer protocol versions that the binary supports. */
  readonly protocolMin: number;
  readonly protocolMax: number;
  /**
   * The versions that introduced a new rule for applying the log, such as a new operation, in ascending order. A rule
   * takes effect once the cluster level, which is part of the replicated state, reaches its version.
   */
  readonly logLevels: readonly number[];
}

/** The versions that this binary supports. Do not cache its fields: tests change them to simulate other versions. */
export const supportedVersions: VersionSupport = {
  protocolMin: 12,
  protocolMax: 12,
  logLevels: [FIRST_LEVEL, 5, 6, 7, 8, 10, 11, 12],
};

/** The remedy for data written by a newer version of raftkv. */
export const NEWER_DATA_REMEDY = 'Start the release of raftkv that wrote it, or a newer one.';

/** Returns the highest cluster level supported by both this binary and a peer with protocol `protocolMax`. */
export function highestLevelForProtocol(protocolMax: number): number {
  return supportedVersions.logLevels.findLast((level) => level <= protocolMax) ?? FIRST_LEVEL;
}

/**
 * Returns the base level: the lowest cluster level at which this binary writes. Every peer that can connect supports
 * it, so a leader raises a lower level to it without waiting for anyone.
 */
export function baseLevel(): number {
  return highestLevelForProtocol(supportedVersions.protocolMin);
}

/** Returns the highest cluster level that this binary supports. */
export function highestSupportedLevel(): number {
  return highestLevelForProtocol(supportedVersions.protocolMax);
}

/**
 * Throws if this binary does not support the cluster level `level`, because it would apply the data incorrectly.
 * @param subject names the data in the error message, such as `the snapshot`
 * @throws RaftkvError FORMAT_UNSUPPORTED
 */
export function assertLevelSupported(level: number, subject: string): void {
  if (level <= highestSupportedLevel()) return;
  const known = `this binary supports levels up to ${highestSupportedLevel()}`;
  throw new RaftkvError(
    'FORMAT_UNSUPPORTED',
    `${subject} requires cluster level ${level}; ${known}; nothing was changed`,
    NEWER_DATA_REMEDY,
  );
}

/**
 * The range of versions of a file format that this binary reads; it writes the newest. Data written by any release must
 * stay readable, so `oldest` is permanently the version of the first release.
 */
export interface FormatVersions {
  readonly oldest: number;
  readonly newest: number;
}

/**
 * Throws FORMAT_UNSUPPORTED if a file's format version is unsupported. Call this before modifying anything.
 * @param format the name of the format, such as `log format`
 * @param writer see `newerVersionRemedy`
 */
export function checkFormatVersion(
  path: string,
  format: string,
  version: number,
  { oldest, newest }: FormatVersions,
  writer = '',
): void {
  const unsupported = (reads: string, remedy: string) => {
    const message = `${path} has ${format} ${version}, but this binary reads ${reads}; nothing was changed`;
    return new RaftkvError('FORMAT_UNSUPPORTED', message, remedy);
  };
  if (version > newest) throw unsupported(`up to ${newest}`, newerVersionRemedy(writer));
  if (version < oldest) throw unsupported(`${oldest} and later`, OLDER_DATA_REMEDY);
}

/** The remedy for data older than the first release, which only pre-release builds wrote. */
const OLDER_DATA_REMEDY =
  'Run the build that wrote it alongside a new cluster, and migrate the items with `raftkv copy`.';

/**
 * Returns the remedy for data written by a newer version of raftkv.
 * @param writer that version, as formatted by `describeVersion`; empty if unknown
 */
export function newerVersionRemedy(writer = ''): string {
  return writer === '' ? NEWER_DATA_REMEDY : `Start raftkv ${printable(writer)}, or a newer one.`;
}

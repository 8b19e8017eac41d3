import { sep } from 'node:path';

/** The differences between operating systems that tests must allow for. */

const isLinux = process.platform === 'linux';
const isPosix = process.platform !== 'win32';

/** Linux has all of these. They are listed rather than detected, so that a failed probe cannot skip a test there. */
const FEATURES = {
  '/proc': isLinux,
  '/dev/full': isLinux,
  'GNU stat': isLinux,
  'loopback addresses besides 127.0.0.1': isLinux || !isPosix,
  'file modes': isPosix,
  'user ids': isPosix,
  'unprivileged symlinks': isPosix,
  'POSIX shell': isPosix,
  'POSIX signals': isPosix,
  FIFOs: isPosix,
  O_DSYNC: isPosix,
  // Of two CAs with the same name, OpenSSL tries the second on Windows.
  'stable order of CAs': isPosix,
  'POSIX paths': isPosix,
};

/** The condition for a test or an assertion that needs `feature`. Prints the reason if it has to be skipped. */
export function platformHas(feature: keyof typeof FEATURES): boolean {
  if (!FEATURES[feature]) console.warn(`skipped: no ${feature} on ${process.platform}`);
  return FEATURES[feature];
}

/** The environment variable that `os.tmpdir()` reads first. */
export const TMPDIR_VARIABLE = isPosix ? 'TMPDIR' : 'TEMP';

/** Replaces the path separators of Windows, for comparison with a path that has slashes. */
export const withSlashes = (text: string): string => (sep === '/' ? text : text.replaceAll(sep, '/'));

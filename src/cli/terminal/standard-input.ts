import { fstatSync } from 'node:fs';
import { thisPlatform } from '../../base/platform.ts';
import { UsageError } from './output.ts';

/**
 * Returns standard input, for a command that reads data from it. Node.js gives an empty stream for a directory or a
 * disk, which the command would take for empty data.
 * @throws UsageError
 */
export function standardInput(): typeof process.stdin {
  // The shells of Windows cannot redirect from either.
  if (!thisPlatform.canSendSignals) return process.stdin;
  const stats = fstatSync(0);
  if (!stats.isDirectory() && !stats.isBlockDevice()) return process.stdin;
  const kind = stats.isDirectory() ? 'a directory' : 'a block device';
  throw new UsageError(`standard input is ${kind}, not a file; check the path after <`);
}

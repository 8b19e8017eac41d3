import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTlsFileError } from '../../config/tls-files.ts';
import { replaceFiles } from '../files/durable-files.ts';
import { parseHostPattern } from '../terminal/options.ts';

/**
 * Stores the names of `raftkv certs --extra-hosts` next to the certificates, one per line. A renewal that dropped them
 * would lock out the clients that use them.
 */

const FILE_NAME = 'extra-hosts.txt';
const FILE_MODE = 0o644;

/** @throws RaftkvError TLS_INVALID */
export function readExtraHosts(directory: string): string[] {
  const file = join(directory, FILE_NAME);
  if (!existsSync(file)) return [];
  return withTlsFileError(file, () => (readFileSync(file, 'utf8').match(/\S+/g) ?? []).map(parseHostPattern));
}

/** Replaces the stored names if `given` is defined. Returns the names that now apply. */
export async function updateExtraHosts(directory: string, given?: readonly string[]): Promise<readonly string[]> {
  if (given === undefined) return readExtraHosts(directory);
  await replaceFiles([{ path: join(directory, FILE_NAME), content: `${given.join('\n')}\n`, mode: FILE_MODE }]);
  return given;
}

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readTextFile } from '../../config/text-files.ts';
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
  return withTlsFileError(file, () => (readTextFile(file).match(/\S+/g) ?? []).map(parseHostPattern));
}

/** Adds `given` to the stored names. Returns the names that now apply. */
export async function updateExtraHosts(directory: string, given?: readonly string[]): Promise<readonly string[]> {
  const stored = readExtraHosts(directory);
  if (given === undefined) return stored;
  const names = [...new Set([...stored, ...given])];
  await replaceFiles([{ path: join(directory, FILE_NAME), content: `${names.join('\n')}\n`, mode: FILE_MODE }]);
  return names;
}

/** Returns lines that list the stored names, or '' if there are none. */
export function describeExtraHosts(directory: string): string {
  const names = readExtraHosts(directory);
  if (names.length === 0) return '';
  return `Extra hosts: ${names.join(', ')}
To remove one, take it out of ${join(directory, FILE_NAME)}, and renew the certificates.
`;
}

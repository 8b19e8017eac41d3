import { join } from 'node:path';
import type { Disk } from './disk/disk.ts';

/** The folders `damaged/<time>` of a data directory, which receive corrupt files and those of a node without `meta`. */

export const DAMAGED_DIRECTORY = 'damaged';
const FOLDER_NAME_PATTERN = /^\d{4}-\d\d-\d\dT[\d.-]+Z$/;

/** Windows does not allow colons in file names. */
export function damagedFolderAt(directory: string, wallMs: number): string {
  return join(directory, DAMAGED_DIRECTORY, new Date(wallMs).toISOString().replaceAll(':', '-'));
}

/** Returns the folders, oldest first. Leaves out files that an operator or a file manager has put there. */
export async function listDamagedFolders(disk: Disk, directory: string): Promise<string[]> {
  const damaged = join(directory, DAMAGED_DIRECTORY);
  const names = (await disk.list(damaged)).filter((name) => FOLDER_NAME_PATTERN.test(name));
  return names.sort().map((name) => join(damaged, name));
}

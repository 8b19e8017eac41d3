import { accessSync, constants, statSync } from 'node:fs';
import { delimiter } from 'node:path';

/** Where the C library looks for a program if `PATH` is not set. */
const DEFAULT_PATH = '/bin:/usr/bin';

/** Whether `program` is an executable file, or the name of one in `PATH`. Not for Windows, which adds extensions. */
export function isExecutable(program: string): boolean {
  const folders = (process.env['PATH'] ?? DEFAULT_PATH).split(delimiter);
  // `path.join` would remove `link/..` from a path, while the kernel follows the link first.
  const files = program.includes('/') ? [program] : folders.map((folder) => `${folder || '.'}/${program}`);
  return files.some((file) => {
    try {
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  });
}

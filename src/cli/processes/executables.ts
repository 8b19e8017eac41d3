import { accessSync, constants, existsSync, statSync } from 'node:fs';
import { delimiter } from 'node:path';

/** Where the C library looks for a program if `PATH` is not set. */
const DEFAULT_PATH = '/bin:/usr/bin';

/** Whether `program` is an executable file, or the name of one in `PATH`. Not for Windows, which adds extensions. */
export function isExecutable(program: string): boolean {
  return candidatesFor(program).some((file) => {
    try {
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  });
}

/** Whether `program` is a bare name that no accessible directory in `PATH` has. Not for Windows either. */
export function isMissingFromPath(program: string): boolean {
  return !program.includes('/') && !candidatesFor(program).some((file) => existsSync(file));
}

function candidatesFor(program: string): string[] {
  const folders = (process.env['PATH'] ?? DEFAULT_PATH).split(delimiter);
  // `path.join` would remove `link/..` from a path, while the kernel follows the link first.
  return program.includes('/') ? [program] : folders.map((folder) => `${folder || '.'}/${program}`);
}

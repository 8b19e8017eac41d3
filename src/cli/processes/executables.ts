import { accessSync, constants, statSync } from 'node:fs';
import { delimiter, resolve } from 'node:path';

/** Where the C library looks for a program if `PATH` is not set. */
const DEFAULT_PATH = '/bin:/usr/bin';

/** Whether `program` is an executable file, or the name of one in `PATH`. Not for Windows, which adds extensions. */
export function isExecutable(program: string): boolean {
  const folders = program.includes('/') ? ['.'] : (process.env['PATH'] ?? DEFAULT_PATH).split(delimiter);
  return folders.some((folder) => {
    try {
      const file = resolve(folder, program);
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  });
}

import { cpSync } from 'node:fs';

/** Without a filter, Node.js 22 and 24 copy in native code, which can crash on Windows if a path is not ASCII. */
export function copyTree(from: string, to: string): void {
  cpSync(from, to, { recursive: true, filter: () => true });
}

import { existsSync } from 'node:fs';
import { resolve } from 'node:path';

/**
 * Third-party conformance data lives next to the repository (`../shared/conformance`), not in it. A clone without the
 * data skips the tests that need it, and says so.
 */
const root = resolve(import.meta.dirname, '../../../shared/conformance');

/** Returns the directory's path. If the data is missing, prints what is skipped and returns null. */
export function conformanceFolder(name: string): string | null {
  const path = resolve(root, name);
  if (existsSync(path)) return path;
  console.warn(`skipped: no conformance data at ../shared/conformance/${name}`);
  return null;
}

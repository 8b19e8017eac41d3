/** The names of snapshot files. Commands that only read `meta` need these, but not the rest of this folder. */

const SNAPSHOT_NAME_PATTERN = /^\d{16}-\d+\.snapshot$/;

export function snapshotName(index: number, term: number): string {
  return `${String(index).padStart(16, '0')}-${term}.snapshot`;
}

/** Whether this is the name of a complete snapshot file. */
export function isSnapshotName(name: string): boolean {
  return SNAPSHOT_NAME_PATTERN.test(name);
}

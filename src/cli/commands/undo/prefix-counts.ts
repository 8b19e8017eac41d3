import { forEachPrefix, SEPARATORS_DEFAULT } from '../../terminal/key-prefixes.ts';

/** Counts the actions of an undo by key prefix, for keys in any order, and reduces them to a table of a few rows. */

/** The names are part of the JSON output. */
export const ACTIONS = ['recreate', 'overwrite', 'delete', 'conflict', 'skip'] as const;
export type Action = (typeof ACTIONS)[number];
type Counts = Record<Action, number>;

/** Each key is counted in one row: that with the longest prefix of the key. */
export interface PrefixRow {
  /** A latin1 string (one character per byte). */
  readonly prefix: string;
  readonly counts: Counts;
}

interface Branch extends PrefixRow {
  readonly children: Map<string, Branch>;
}

/** Keeps the table on one screen. */
const ROWS_MAX = 16;
/** If not all prefixes fit, a row must account for more than this fraction of some action under its parent. */
const SHARE_MIN = 0.02;
/** These two bound the memory. Keys with further prefixes are counted under a shorter one. */
const DEPTH_MAX = 4;
const PREFIXES_PER_DEPTH_MAX = 10_000;

/** @param selected the `--prefix`, below which the depth is counted */
export function countByPrefix(keys: Iterable<{ key: string; action: Action }>, selected = ''): PrefixRow[] {
  const root = buildTree(keys, selected);
  const shown = new Set([root]);
  // Breadth first, because iterating a set also visits the entries added meanwhile.
  for (const branch of shown) for (const child of childrenToShow(branch, ROWS_MAX - shown.size)) shown.add(child);
  return [...shown]
    .map((branch) => remainderOf(branch, shown))
    .filter(({ counts }) => totalOf(counts) > 0)
    .sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
}

/** Leaves out prefixes that look like ids, as in `user:17:name`: those with one key each, or with a tiny share. */
function childrenToShow({ prefix, counts, children }: Branch, rowsLeft: number): Branch[] {
  const all = [...children.values()].sort(byImportance);
  const hasSeveralKeys = (child: Branch) => totalOf(child.counts) > 1;
  if (all.length <= rowsLeft) return prefix === '' || all.some(hasSeveralKeys) ? all : [];
  const hasShare = (child: Branch) => ACTIONS.some((action) => child.counts[action] > counts[action] * SHARE_MIN);
  return all.filter((child) => hasSeveralKeys(child) && hasShare(child)).slice(0, rowsLeft);
}

function buildTree(keys: Iterable<{ key: string; action: Action }>, selected: string): Branch {
  const root = newBranch('');
  const prefixesAtDepth: number[] = [];
  for (const { key, action } of keys) {
    let branch: Branch | undefined = root;
    let depth = 0;
    root.counts[action]++;
    forEachPrefix(key, 0, SEPARATORS_DEFAULT, (length) => {
      if (branch === undefined || depth === DEPTH_MAX) return;
      const prefix = key.slice(0, length);
      const prefixes = prefixesAtDepth[depth] ?? 0;
      if (!branch.children.has(prefix) && prefixes < PREFIXES_PER_DEPTH_MAX) {
        branch.children.set(prefix, newBranch(prefix));
        prefixesAtDepth[depth] = prefixes + 1;
      }
      branch = branch.children.get(prefix);
      if (branch !== undefined) branch.counts[action]++;
      if (!selected.startsWith(prefix)) depth++;
    });
  }
  return root;
}

function newBranch(prefix: string): Branch {
  return { prefix, counts: { recreate: 0, overwrite: 0, delete: 0, conflict: 0, skip: 0 }, children: new Map() };
}

function remainderOf(branch: Branch, shown: ReadonlySet<Branch>): PrefixRow {
  const counts = { ...branch.counts };
  for (const child of branch.children.values())
    if (shown.has(child)) for (const action of ACTIONS) counts[action] -= child.counts[action];
  return { prefix: branch.prefix, counts };
}

function byImportance({ counts: a }: Branch, { counts: b }: Branch): number {
  return b.delete - a.delete || totalOf(b) - totalOf(a);
}

function totalOf(counts: Counts): number {
  return ACTIONS.reduce((sum, action) => sum + counts[action], 0);
}

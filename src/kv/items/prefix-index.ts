/** Finds the entries whose prefix a key starts with, without allocating. It is an immutable radix tree. */
export class PrefixIndex<Entry extends { readonly prefix: Buffer }> {
  readonly #root: TreeNode<Entry> | undefined;

  constructor(entries: readonly Entry[]) {
    this.#root = buildTree(entries, 0, NO_MATCHES);
  }

  /** Returns the entries for the key from `start` to `end`, longest prefix first. */
  matching(bytes: Buffer, start: number, end: number): readonly Entry[] {
    let matches: readonly Entry[] = NO_MATCHES;
    let at = start;
    for (let node = this.#root; node !== undefined; node = node.children[bytes[at++] as number]) {
      const { label } = node;
      if (at + label.length > end) break;
      for (let i = 0; i < label.length; i++) if (bytes[at++] !== label[i]) return matches;
      matches = node.matches;
      if (at === end) break;
    }
    return matches;
  }
}

const NO_MATCHES: readonly never[] = [];

interface TreeNode<Entry> {
  /** The bytes that all prefixes in this subtree continue with. */
  readonly label: Buffer;
  /** The entries whose prefix ends at this node or above it. */
  readonly matches: readonly Entry[];
  /** Indexed by the byte after the label. */
  readonly children: readonly (TreeNode<Entry> | undefined)[];
}

/** @param entries have the same first `depth` bytes */
function buildTree<Entry extends { readonly prefix: Buffer }>(
  entries: readonly Entry[],
  depth: number,
  inherited: readonly Entry[],
): TreeNode<Entry> | undefined {
  const first = entries[0]?.prefix;
  if (first === undefined) return undefined;
  let end = depth;
  while (end < first.length && entries.every(({ prefix }) => prefix[end] === first[end])) end++;
  const matches = [...entries.filter(({ prefix }) => prefix.length === end), ...inherited];
  const children: (TreeNode<Entry> | undefined)[] = [];
  for (const byte of new Set(entries.flatMap(({ prefix }) => prefix[end] ?? []))) {
    const subtree = entries.filter(({ prefix }) => prefix[end] === byte);
    children[byte] = buildTree(subtree, end + 1, matches);
  }
  return { label: first.subarray(depth, end), matches, children };
}

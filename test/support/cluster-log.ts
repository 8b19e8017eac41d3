/** How many log lines of each node a failed test prints. */
const TAIL_LINES = 40;

interface Entry {
  /** Null for events that concern all nodes. */
  readonly node: number | null;
  readonly line: string;
}

/** A chronological log of the nodes' output and of the test's actions on them. */
export class ClusterLog {
  readonly #entries: Entry[] = [];
  readonly #lines: string[] = [];

  add(node: number | null, line: string): void {
    this.#entries.push({ node, line });
    this.#lines.push(line);
  }

  /** All lines of all nodes, oldest first. */
  lines(): readonly string[] {
    return this.#lines;
  }

  /** The last lines of each of these nodes, one node after the other. */
  tails(nodes: readonly number[]): string {
    const tailOf = (id: number) => {
      const own = this.#entries.filter(({ node }) => node === id || node === null).map(({ line }) => line);
      const shown = own.slice(-TAIL_LINES);
      return [`── node ${id}: the last ${shown.length} of ${own.length} lines`, ...shown].join('\n');
    };
    return nodes.map(tailOf).join('\n');
  }
}

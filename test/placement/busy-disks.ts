import { proposalCapacityBytes } from '../../src/raft/local-log.ts';
import type { NodeId } from '../../src/raft/state/types.ts';
import { configurationOfSize, coreOf, elect, smallCluster, stabilize, tick } from '../raft/small-cluster.ts';

const IDS = [1, 2, 3];
const ENTRY = 'x'.repeat(300);

/** Returns how many ticks a write takes on a node's disk. */
type TicksOf = (id: NodeId) => number;

/**
 * A three-node cluster whose leader, node 1, is kept at its disk backlog limit. Each disk performs one write at a time,
 * covering all entries that were pending when the write started.
 */
export class BusyDisks {
  readonly #cluster = smallCluster(configurationOfSize(3), {
    flow: { inflightMessagesMax: 256, inflightBytesMax: 10_000 },
    appendBytesMax: 1 << 20,
  });
  readonly #writes = new Map<NodeId, { readonly lastIndex: number; ticksLeft: number }>();
  readonly #ticksFirst: boolean;

  /**
   * @param firstEntries entries that start a separate write, so that later entries queue behind it
   * @param ticksFirst whether a tick occurs between finishing a write and refilling the backlog
   */
  constructor({ firstEntries = 0, ticksFirst = false } = {}) {
    this.#ticksFirst = ticksFirst;
    elect(this.#cluster, 1);
    for (let i = 0; i < firstEntries; i++) this.#cluster.propose(1, ENTRY);
  }

  /**
   * Runs for up to `ticks`. Returns the ticks until node 1 started a leadership transfer, or Infinity if it did not.
   */
  write(ticks: number, ticksOf: TicksOf): number {
    for (let passed = 1; passed <= ticks; passed++) {
      this.#beginWrites(ticksOf);
      if (!this.#ticksFirst) this.#fill(ticksOf);
      for (const id of IDS) tick(this.#cluster, id);
      if (coreOf(this.#cluster, 1).leading?.transfer !== null) return passed;
      this.#fill(ticksOf);
      this.#advanceWrites();
    }
    return Number.POSITIVE_INFINITY;
  }

  #fill(ticksOf: TicksOf): void {
    while (proposalCapacityBytes(coreOf(this.#cluster, 1)) > 0) this.#cluster.propose(1, ENTRY);
    this.#beginWrites(ticksOf);
  }

  #beginWrites(ticksOf: TicksOf): void {
    stabilize(this.#cluster, undefined, () => false);
    for (const id of IDS) {
      const { lastIndex, persistedIndex } = coreOf(this.#cluster, id).log;
      if (lastIndex > persistedIndex && !this.#writes.has(id))
        this.#writes.set(id, { lastIndex, ticksLeft: ticksOf(id) });
    }
  }

  #advanceWrites(): void {
    for (const [id, write] of this.#writes) {
      if (--write.ticksLeft > 0) continue;
      this.#writes.delete(id);
      while (coreOf(this.#cluster, id).log.persistedIndex < write.lastIndex) {
        this.#cluster.persist(id);
        this.#cluster.notifyOldestDurableWrite(id);
      }
    }
  }
}

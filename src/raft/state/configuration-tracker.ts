import { RaftkvError } from '../../base/errors.ts';
import { members } from './configuration.ts';
import type { Configuration, NodeId } from './types.ts';

/** A configuration and the index of its log entry; the index is 0 for a node's initial configuration. */
export interface IndexedConfiguration {
  readonly index: number;
  readonly configuration: Configuration;
}

/**
 * Tracks the configurations in the log. The current one is the newest, committed or not (§4.1). LogCabin calls this
 * object ConfigurationManager.
 *
 *     base ──── committed ──── newest
 *      │            │             └ the current configuration; dropped if its entry is truncated
 *      │            └ the newest at or below the commit index
 *      └ the newest at or below the start of the log: from a snapshot, or the initial configuration
 *
 * The caller reports every log change that can affect these three. The tracker never reads the log, so it can be tested
 * in isolation.
 */
export class ConfigurationTracker {
  /** The known configurations in ascending index order; never empty, and never past the end of the log. */
  #entries: readonly IndexedConfiguration[];
  #newest: IndexedConfiguration;
  #committed: IndexedConfiguration;

  /** `entries` must be nonempty and in ascending index order. The log starts after `snapshotIndex`. */
  constructor(entries: readonly IndexedConfiguration[], commitIndex: number, snapshotIndex: number) {
    this.#entries = [...entries];
    this.#newest = this.#last();
    this.#committed = this.#newest;
    this.commit(commitIndex);
    // The snapshot supersedes any earlier configurations that are still in the log.
    this.compact(snapshotIndex);
  }

  /** The configuration in effect: the newest in the log, committed or not. */
  get current(): Configuration {
    return this.#newest.configuration;
  }

  get newest(): IndexedConfiguration {
    return this.#newest;
  }

  /** The newest configuration that is committed. */
  get committed(): IndexedConfiguration {
    return this.#committed;
  }

  /** Whether the current configuration is committed. */
  get isCommitted(): boolean {
    return this.#committed === this.#newest;
  }

  /** All known configurations, in ascending index order. */
  get entries(): readonly IndexedConfiguration[] {
    return this.#entries;
  }

  /**
   * The members of the committed configuration and all later ones. This includes a member whose removal is not yet
   * committed, so that it receives the entry that removes it.
   */
  possibleMembers(): Set<NodeId> {
    const ids = new Set<NodeId>();
    for (const { index, configuration } of this.#entries) {
      if (index < this.#committed.index) continue;
      for (const id of members(configuration)) ids.add(id);
    }
    return ids;
  }

  /**
   * The configuration that was in effect at log index `index`.
   * @throws RaftkvError INVARIANT_BROKEN if `index` precedes all known configurations.
   */
  asOf(index: number): Configuration {
    const entry = this.#entries.findLast((each) => each.index <= index);
    if (entry === undefined)
      throw new RaftkvError('INVARIANT_BROKEN', `no configuration is known as of entry ${index}`);
    return entry.configuration;
  }

  /** Records an appended configuration entry, which takes effect immediately. */
  append(index: number, configuration: Configuration): void {
    this.#entries = [...this.#entries, { index, configuration }];
    this.#newest = this.#last();
  }

  /** Drops the configurations at or after `index`. Returns whether the current configuration changed. */
  truncate(index: number): boolean {
    if (this.#newest.index < index) return false;
    this.#entries = this.#entries.filter((entry) => entry.index < index);
    this.#newest = this.#last();
    return true;
  }

  /** Records a new commit index. Returns whether the committed configuration changed. */
  commit(commitIndex: number): boolean {
    if (this.#committed === this.#newest && this.#newest.index <= commitIndex) return false;
    const before = this.#committed;
    this.#committed = this.#entries.findLast(({ index }) => index <= commitIndex) ?? this.#first();
    return this.#committed !== before;
  }

  /**
   * Records a snapshot installed at `index`, after which the log ends at `lastIndex`. The snapshot's configuration
   * replaces all older ones, and any uncommitted ones that were discarded with the log (openraft 1808).
   */
  install(index: number, configuration: Configuration, lastIndex: number): void {
    const later = this.#entries.filter((entry) => entry.index > index && entry.index <= lastIndex);
    this.#entries = [{ index, configuration }, ...later];
    this.#newest = this.#last();
    this.#committed = this.#first();
  }

  /** Records a compaction: of the configurations up to `snapshotIndex`, keeps only the newest. */
  compact(snapshotIndex: number): void {
    const base = this.#entries.findLastIndex(({ index }) => index <= snapshotIndex);
    if (base > 0) this.#entries = this.#entries.slice(base);
  }

  #first(): IndexedConfiguration {
    return this.#assertDefined(this.#entries[0]);
  }

  #last(): IndexedConfiguration {
    return this.#assertDefined(this.#entries.at(-1));
  }

  #assertDefined(entry: IndexedConfiguration | undefined): IndexedConfiguration {
    if (entry === undefined) throw new RaftkvError('INVARIANT_BROKEN', 'the log has no configuration');
    return entry;
  }
}

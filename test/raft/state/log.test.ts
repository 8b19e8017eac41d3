import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { digestOf, NO_DIGEST, sealEntry } from '../../../src/raft/state/entry.ts';
import { entryMemoryBytes, RaftLog } from '../../../src/raft/state/log.ts';
import { createProposal } from '../../../src/scenario/cluster-node.ts';
import { baselineBufferBytes, collectGarbage } from '../../support/garbage.ts';
import { sampleOf } from '../../support/sweep.ts';

const entryOf = (term: number, index: number, payload = `${index}@${term}`) =>
  sealEntry(createProposal(payload), 'data', term, index);

function logOf(terms: readonly number[], cacheBytesMax = 1_000_000, snapshotIndex = 0, snapshotTerm = 0): RaftLog {
  const log = new RaftLog({ snapshotIndex, snapshotTerm, cacheBytesMax });
  for (const [i, term] of terms.entries()) log.append(entryOf(term, snapshotIndex + i + 1));
  return log;
}

/** Nondecreasing sequences of terms, as in a real log. */
const termsArbitrary = fc.array(fc.nat({ max: 2 }), { maxLength: 20 }).map((steps) =>
  steps.map(
    (
      (sum) => (step: number) =>
        (sum += step)
    )(1),
  ),
);

describe('RaftLog', () => {
  it('returns the term of every entry, and -1 for missing entries', () => {
    fc.assert(
      fc.property(termsArbitrary, fc.nat({ max: 5 }), (terms, snapshotIndex) => {
        const log = logOf(terms, 0, snapshotIndex, snapshotIndex === 0 ? 0 : 1);
        expect(log.lastTerm).toBe(terms.at(-1) ?? log.snapshotTerm);
        for (let index = 0; index < snapshotIndex; index++) expect(log.termAt(index)).toBe(-1);
        expect(log.termAt(snapshotIndex)).toBe(log.snapshotTerm);
        for (const [i, term] of terms.entries()) expect(log.termAt(snapshotIndex + i + 1)).toBe(term);
        expect(log.termAt(snapshotIndex + terms.length + 1)).toBe(-1);
      }),
    );
  });

  it('matches a simple model under random appends, truncations, writes, evictions, compactions and restores', () => {
    const operation = fc.oneof(
      fc.record({ kind: fc.constant('append' as const), count: fc.integer({ min: 1, max: 4 }), newTerm: fc.boolean() }),
      fc.record({ kind: fc.constant('truncate' as const), back: fc.nat({ max: 6 }) }),
      fc.record({ kind: fc.constant('persist' as const), back: fc.nat({ max: 3 }) }),
      fc.record({ kind: fc.constant('commit' as const), back: fc.nat({ max: 5 }) }),
      fc.record({ kind: fc.constant('apply' as const), back: fc.nat({ max: 5 }) }),
      fc.record({ kind: fc.constant('compact' as const), back: fc.nat({ max: 8 }) }),
      fc.record({
        kind: fc.constant('restore' as const),
        ahead: fc.integer({ min: 1, max: 9 }),
        newTerm: fc.boolean(),
      }),
    );
    fc.assert(
      fc.property(fc.array(operation, { maxLength: 40 }), fc.nat({ max: 2000 }), (operations, cacheBytesMax) => {
        const log = new RaftLog({ snapshotIndex: 0, snapshotTerm: 0, cacheBytesMax });
        /** The model: the term at every known index, including the last compacted one. */
        let plain = new Map([[0, 0]]);
        let [term, last, base, commit, applied, persisted] = [1, 0, 0, 0, 0, 0];
        for (const step of operations) {
          switch (step.kind) {
            case 'append':
              if (step.newTerm) term++;
              for (let i = 0; i < step.count; i++) {
                last++;
                log.append(entryOf(term, last));
                plain.set(last, term);
              }
              break;
            case 'truncate': {
              const index = Math.max(commit + 1, last + 1 - step.back);
              log.truncateFrom(index);
              for (let gone = index; gone <= last; gone++) plain.delete(gone);
              last = Math.min(last, index - 1);
              persisted = Math.min(persisted, last);
              term++;
              break;
            }
            case 'persist':
              persisted = Math.max(persisted, last - step.back);
              log.markPersistedTo(persisted);
              break;
            case 'commit':
              commit = Math.max(commit, last - step.back);
              log.commitIndex = commit;
              break;
            case 'apply':
              applied = Math.max(applied, commit - step.back);
              log.appliedIndex = applied;
              break;
            case 'compact': {
              const index = Math.min(applied, persisted) - step.back;
              log.compactTo(index);
              base = Math.max(base, index);
              for (const known of [...plain.keys()]) if (known < base) plain.delete(known);
              break;
            }
            case 'restore':
              if (step.newTerm) term++;
              base = commit + step.ahead;
              log.restore(base, term, NO_DIGEST);
              plain = new Map([[base, term]]);
              last = commit = applied = persisted = base;
              break;
          }
          expect(log).toMatchObject({ snapshotIndex: base, snapshotTerm: plain.get(base), lastIndex: last });
          expect(log).toMatchObject({ lastTerm: plain.get(last), commitIndex: commit, appliedIndex: applied });
          expect(log.persistedIndex).toBe(persisted);
          expect(log.firstCachedIndex).toBeLessThanOrEqual(persisted + 1);
          expect(log.firstCachedIndex).toBeGreaterThan(base);
          let unpersistedBytes = 0;
          for (let index = persisted + 1; index <= last; index++)
            unpersistedBytes += entryMemoryBytes(log.cachedEntryAt(index)?.bytes ?? Buffer.alloc(0));
          expect(log.unpersistedBytes).toBe(unpersistedBytes);
          for (let index = 0; index <= last + 1; index++) {
            const held = log.cachedEntryAt(index);
            expect(log.termAt(index)).toBe(plain.get(index) ?? -1);
            const inMemory = index >= log.firstCachedIndex && index <= last;
            expect(held && `${held.index}@${held.term}`).toBe(inMemory ? `${index}@${plain.get(index)}` : undefined);
          }
        }
      }),
      { numRuns: sampleOf(1000) },
    );
  });

  it('does not compact entries that are not yet applied and persisted', () => {
    const log = logOf([1, 1, 1]);
    log.commitIndex = 3;
    log.appliedIndex = 3;
    log.markPersistedTo(1);
    expect(() => log.compactTo(2)).toThrow(/on disk up to 1/);
    log.markPersistedTo(3);
    log.appliedIndex = 1;
    expect(() => log.compactTo(2)).toThrow(/applied up to 1/);
    log.compactTo(1);
    expect(log.snapshotIndex).toBe(1);
  });

  it('does not restore from a snapshot at or below the commit index', () => {
    const log = logOf([1, 1, 1]);
    log.commitIndex = 3;
    expect(() => log.restore(3, 1, NO_DIGEST)).toThrow(/committed up to 3/);
    log.restore(4, 1, NO_DIGEST);
    expect(log).toMatchObject({ lastIndex: 4, lastTerm: 1, appliedIndex: 4 });
  });

  it('releases cache space on compaction and restore', () => {
    const size = entryOf(1, 10).bytes.length + 160;
    const log = logOf([1, 1, 1, 1], 3 * size);
    log.commitIndex = log.appliedIndex = 4;
    log.markPersistedTo(4);
    log.compactTo(2);
    log.append(entryOf(1, 5));
    log.markPersistedTo(log.persistedIndex);
    expect(log.firstCachedIndex).toBe(3);
    log.restore(9, 2, NO_DIGEST);
    for (const index of [10, 11, 12]) log.append(entryOf(2, index));
    log.markPersistedTo(12);
    expect(log.firstCachedIndex).toBe(10);
  });

  it('keeps the digest of its last entry after that entry is evicted or compacted', () => {
    const log = new RaftLog({ snapshotIndex: 3, snapshotTerm: 1, snapshotDigest: 33, cacheBytesMax: 0 });
    expect(log.digestAt(3)).toBe(33);
    const entries = [4, 5, 6].map((index) => {
      const entry = sealEntry(createProposal(`${index}`), 'data', 1, index, log.digestAt(index - 1));
      log.append(entry);
      return entry;
    });
    const digests = entries.map(digestOf);
    expect([3, 4, 5, 6].map((index) => log.digestAt(index))).toEqual([33, ...digests]);
    log.markPersistedTo(6);
    expect(log.cachedEntryAt(6)).toBe(undefined);
    expect([5, 6].map((index) => log.digestAt(index))).toEqual([NO_DIGEST, digests[2]]);
    log.commitIndex = log.appliedIndex = 6;
    log.compactTo(6);
    expect(log.digestAt(6)).toBe(digests[2]);
    log.restore(9, 2, 99);
    expect(log.digestAt(9)).toBe(99);
  });

  it('keeps the digest of its last entry after a truncation, unless the entry was evicted', () => {
    const chained = () => {
      const log = logOf([], 0);
      for (const index of [1, 2, 3])
        log.append(sealEntry(createProposal('x'), 'data', 1, index, log.digestAt(index - 1)));
      return log;
    };
    const kept = chained();
    const digest = kept.digestAt(2);
    kept.truncateFrom(3);
    expect(kept.digestAt(2)).toBe(digest);
    const evicted = chained();
    evicted.markPersistedTo(3);
    evicted.truncateFrom(3);
    expect(evicted.digestAt(2)).toBe(NO_DIGEST);
  });

  it('rejects an entry with a nonconsecutive index', () => {
    expect(() => logOf([1, 1]).append(entryOf(1, 4))).toThrow(/appended after entry 2/);
    expect(() => logOf([1, 1]).append(entryOf(1, 2))).toThrow(/appended after entry 2/);
  });

  it('never truncates committed entries', () => {
    const log = logOf([1, 1, 1]);
    log.commitIndex = 2;
    expect(() => log.truncateFrom(2)).toThrow(/committed up to 2/);
    log.truncateFrom(3);
    expect(log.lastIndex).toBe(2);
  });

  it('keeps unpersisted entries in memory, even above the cache limit', () => {
    const log = logOf([1, 1, 1, 1], 0);
    log.markPersistedTo(log.persistedIndex);
    expect(log.firstCachedIndex).toBe(1);
    log.markPersistedTo(3);
    expect(log.firstCachedIndex).toBe(4);
    expect(log.cachedEntryAt(4)?.index).toBe(4);
  });

  it('caches entries that a follower, the disk or the state machine still needs, and few others', () => {
    const log = new RaftLog({ snapshotIndex: 0, snapshotTerm: 0, cacheBytesMax: 100_000_000 });
    for (let index = 1; index <= 9; index++) log.append(entryOf(1, index, 'x'.repeat(400_000)));
    const firstWith = (heldByFollowers: number, persisted: number, applied: number) => {
      log.markPersistedTo(persisted);
      log.commitIndex = log.appliedIndex = applied;
      log.evictReplicated(heldByFollowers);
      return log.firstCachedIndex;
    };
    expect(firstWith(1, 5, 5)).toBe(2);
    expect(firstWith(9, 5, 2)).toBe(3);
    expect(firstWith(9, 5, 9)).toBe(6);
    expect(firstWith(Number.POSITIVE_INFINITY, 9, 9)).toBe(8);
  });

  it('makes evicted entries collectable immediately', () => {
    const log = logOf([], 0);
    const appendWatched = () => {
      const entry = entryOf(1, 1);
      log.append(entry);
      return new WeakRef(entry);
    };
    const evicted = appendWatched();
    log.append(entryOf(1, 2));
    log.markPersistedTo(1);
    return new Promise((resolve) => setImmediate(resolve)).then(() => {
      collectGarbage();
      expect(evicted.deref()).toBeUndefined();
      expect(log.cachedEntryAt(2)?.index).toBe(2);
    });
  });

  it('lets minor garbage collections free evicted entries', async () => {
    const MIB = 1024 * 1024;
    const log = logOf([], MIB / 2);
    const bytesBefore = await baselineBufferBytes();
    let mostBytes = 0;
    for (let index = 1; index <= 12_000; index++) {
      // Avoids `sealEntry`: after other tests retain its objects, V8 allocates them directly in the old generation.
      log.append({ term: 1, index, kind: 'data', bytes: Buffer.allocUnsafeSlow(16 * 1024) });
      log.markPersistedTo(index);
      if (index % 64 > 0) continue;
      collectGarbage({ type: 'minor' });
      mostBytes = Math.max(mostBytes, process.memoryUsage().arrayBuffers - bytesBefore);
    }
    // The cached entries, plus those that recent collections have not freed yet, total about 2.5 MiB.
    expect(mostBytes).toBeLessThan(6 * MIB);
  });

  it('indexes the cache correctly after thousands of evictions', () => {
    const log = logOf([], 1000);
    for (let index = 1; index <= 5000; index++) {
      log.append(entryOf(1, index));
      log.markPersistedTo(index);
      expect(log.cachedEntryAt(index)?.index).toBe(index);
    }
    const { firstCachedIndex } = log;
    expect(firstCachedIndex).toBeGreaterThan(4990);
    expect(log.slice(firstCachedIndex, 1_000_000).map(({ index }) => index)).toEqual(
      Array.from({ length: 5001 - firstCachedIndex }, (_, i) => firstCachedIndex + i),
    );
  });

  it('limits slices by bytes, but returns at least one entry if available', () => {
    const log = logOf([1, 1, 1]);
    const size = entryOf(1, 1).bytes.length;
    const indexes = (from: number, bytesMax: number) => log.slice(from, bytesMax).map(({ index }) => index);
    expect(indexes(1, 0)).toEqual([1]);
    expect(indexes(1, 2 * size - 1)).toEqual([1]);
    expect(indexes(1, 2 * size)).toEqual([1, 2]);
    expect(indexes(2, 100 * size)).toEqual([2, 3]);
    expect(indexes(4, 100)).toEqual([]);
  });

  it('compares logs by last term first, then by length (§3.6.1)', () => {
    const log = logOf([1, 2, 2]);
    expect(log.isUpToDate(1, 3)).toBe(true);
    expect(log.isUpToDate(3, 2)).toBe(true);
    expect(log.isUpToDate(4, 2)).toBe(true);
    expect(log.isUpToDate(2, 2)).toBe(false);
    expect(log.isUpToDate(99, 1)).toBe(false);
  });

  it('finds the last index at which two logs may match, skipping a term at a time (§3.5)', () => {
    fc.assert(
      fc.property(
        termsArbitrary,
        fc.nat({ max: 25 }),
        fc.nat({ max: 30 }),
        fc.nat({ max: 20 }),
        (terms, index, term, compactTo) => {
          const log = logOf(terms);
          const base = Math.min(compactTo, terms.length);
          log.commitIndex = log.appliedIndex = base;
          log.markPersistedTo(base);
          log.compactTo(base);
          let naive = Math.min(index, terms.length);
          while (naive >= Math.max(base, 1) && (terms[naive - 1] as number) > term) naive--;
          // In the compacted range, any result is valid that is before the log and not above the requested index.
          const found = log.lastPossibleMatch(index, term);
          if (naive >= base) expect(found).toBe(naive);
          else expect(found).toBeLessThanOrEqual(Math.min(index, base - 1));
          expect(found).toBeGreaterThanOrEqual(0);
        },
      ),
      { numRuns: sampleOf(1000) },
    );
  });

  it('lets a leader find the match point with at most one probe per term, without overshooting', () => {
    fc.assert(
      fc.property(termsArbitrary, termsArbitrary, fc.nat({ max: 10 }), (mine, theirs, common) => {
        // Two logs with a common prefix and different terms at every later index, consistent with Log Matching.
        const shared = mine.slice(0, common);
        const base = shared.at(-1) ?? 1;
        const leader = logOf([...shared, ...mine.slice(common).map((term) => base + 2 * term)]);
        const follower = logOf([...shared, ...theirs.map((term) => base + 2 * term + 1)]);
        let prevIndex = leader.lastIndex;
        let questions = 0;
        while (follower.termAt(prevIndex) !== leader.termAt(prevIndex)) {
          const hint = follower.lastPossibleMatch(prevIndex, leader.termAt(prevIndex));
          const next = Math.min(leader.lastPossibleMatch(hint, follower.termAt(hint)), prevIndex - 1);
          expect(next).toBeGreaterThanOrEqual(shared.length);
          prevIndex = next;
          questions++;
        }
        expect(prevIndex).toBe(shared.length);
        expect(questions).toBeLessThanOrEqual(new Set([...mine, ...theirs]).size + 1);
      }),
    );
  });
});

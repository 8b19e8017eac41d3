import { describe, expect, it } from 'vitest';
import { type ChangeOffset, RecentChanges } from '../../../src/kv/items/recent-changes.ts';
import { RECORD_HEADER_BYTES, Segment, WordField } from '../../../src/kv/records/segment.ts';
import { Random } from '../../support/random.ts';

/** Holds one item record at a time, for passing keys to `add`. */
const segment = new Segment(0, 1024);

function add(changes: RecentChanges, key: string): void {
  segment.setWord(16, WordField.lengths, key.length);
  segment.bytes.write(`${key}value`, 16 + RECORD_HEADER_BYTES, 'latin1');
  changes.add(segment, 16);
}

function keysFrom(changes: RecentChanges, offset: ChangeOffset): string[] {
  const keys: string[] = [];
  const end = changes.read(offset, (block, start, to) => {
    keys.push(block.toString('latin1', start, to));
    return true;
  });
  expect(end).toBe(changes.end);
  return keys;
}

describe('the ring of recent changes', () => {
  it('returns every change after an entry, or reports that some were dropped', { tags: 'long' }, () => {
    const random = new Random(7);
    const below = (limit: number) => Math.floor(random.next() * limit);
    const changes = new RecentChanges();
    /** The changed keys, by log index. */
    const log: string[][] = [];
    let forgottenOnce = false;
    for (let index = 1; index <= 1500; index++) {
      changes.beginLogEntry(index);
      // Some entries have more changes than fit in a block.
      const keys = Array.from({ length: below(20) === 0 ? below(900) : below(40) }, (_, i) =>
        `${index}-${i}-`.padEnd(200 + below(51), '\xfe').slice(0, 250),
      );
      for (const key of keys) add(changes, key);
      log[index] = keys;
      if (below(150) > 0) continue;
      const position = Math.max(0, index - below(1200));
      const offset = changes.offsetAfter(position);
      if (offset === null) {
        forgottenOnce = true;
        continue;
      }
      expect(keysFrom(changes, offset).join(' ')).toBe(
        log
          .slice(position + 1)
          .flat()
          .join(' '),
      );
    }
    expect(forgottenOnce).toBe(true);
    expect(changes.bytes).toBe(8 * 1024 * 1024);
  });

  it('treats an entry as dropped once its first changes are overwritten', () => {
    const changes = new RecentChanges();
    changes.beginLogEntry(1);
    add(changes, 'first');
    changes.beginLogEntry(2);
    const offset = changes.end;
    const key = 'k'.repeat(250);
    for (let i = 0; changes.hasChangesFrom(offset); i++) add(changes, `${i}`.padStart(250, key));
    // Most of entry 2 is still in the ring.
    expect(changes.offsetAfter(1)).toBeNull();
    expect(changes.offsetAfter(2)).toBe(changes.end);
    changes.beginLogEntry(3);
    add(changes, 'last');
    expect(keysFrom(changes, changes.offsetAfter(2) ?? Number.NaN)).toEqual(['last']);
  });

  it('resumes at the change where the visitor stopped', () => {
    const changes = new RecentChanges();
    changes.beginLogEntry(5);
    for (const key of ['a', 'b', 'c']) add(changes, key);
    let at = changes.offsetAfter(4) ?? Number.NaN;
    for (const key of ['a', 'b', 'c']) {
      const taken: string[] = [];
      at = changes.read(at, (block, start, end) => {
        if (taken.length === 1) return false;
        taken.push(block.toString('latin1', start, end));
        return true;
      });
      expect(taken).toEqual([key]);
    }
    expect(at).toBe(changes.end);
  });

  it('invalidates every offset, even that of an up-to-date reader', () => {
    const changes = new RecentChanges();
    changes.beginLogEntry(1);
    add(changes, 'a');
    const { end } = changes;
    changes.invalidate();
    expect(changes.hasChangesFrom(end)).toBe(false);
    expect(changes.hasChangesFrom(changes.end)).toBe(true);
    changes.beginLogEntry(9);
    add(changes, 'b');
    expect(changes.offsetAfter(7)).toBeNull();
    expect(keysFrom(changes, changes.offsetAfter(8) ?? Number.NaN)).toEqual(['b']);
  });
});

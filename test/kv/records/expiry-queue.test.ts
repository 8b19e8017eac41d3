import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ExpiryQueue, NO_QUEUE_INDEX } from '../../../src/kv/records/expiry-queue.ts';
import { locationOf, offsetOf, RecordAllocator } from '../../../src/kv/records/record-allocator.ts';
import { DoubleField, RECORD_HEADER_BYTES, recordSize, WordField } from '../../../src/kv/records/segment.ts';
import { sampleOf } from '../../support/sweep.ts';

const NEVER = Number.POSITIVE_INFINITY;

/** An expiry queue with an allocator for its records. */
class Queued {
  readonly #memory = new RecordAllocator();
  readonly queue = new ExpiryQueue(this.#memory);

  record(key: string) {
    const { queue } = this;
    const size = recordSize(key.length);
    const segment = this.#memory.reserve(size);
    const at = segment.end;
    segment.setWord(at, WordField.size, size);
    segment.setWord(at, WordField.lengths, key.length);
    segment.setWord(at, WordField.queueIndex, NO_QUEUE_INDEX);
    segment.doubles[at / 8 + DoubleField.expiresAtMs] = NEVER;
    segment.bytes.write(key, at + RECORD_HEADER_BYTES, 'latin1');
    this.#memory.commit(segment, size);
    return {
      key,
      schedule: (expiresAtMs: number) => queue.schedule(segment, at, locationOf(segment, at), expiresAtMs),
      remove: () => queue.remove(segment, at),
      isQueued: () => segment.word(at, WordField.queueIndex) !== NO_QUEUE_INDEX,
    };
  }

  /** Removes all expired records, and returns their keys in queue order. */
  takeDue(nowMs: number): string[] {
    const due: string[] = [];
    while (this.queue.earliestMs <= nowMs) {
      const location = this.queue.first();
      const segment = this.#memory.segmentOf(location);
      const at = offsetOf(location);
      const keyAt = at + RECORD_HEADER_BYTES;
      due.push(segment.bytes.toString('latin1', keyAt, keyAt + segment.word(at, WordField.lengths)));
      this.queue.remove(segment, at);
    }
    return due;
  }
}

describe('the expiry queue', () => {
  it('returns exactly the expired items, by time and key, after any rescheduling or removal', () => {
    const change = fc.record({ which: fc.nat(30), atMs: fc.oneof(fc.nat(50), fc.constant(NEVER), fc.constant(-1)) });
    const agrees = (changes: { which: number; atMs: number }[], stepMs: number) => {
      const queued = new Queued();
      const { queue } = queued;
      const records = Array.from({ length: 31 }, (_, i) => ({ ...queued.record(`k${i}`), expiresAtMs: NEVER }));
      for (const { which, atMs } of changes) {
        const one = records[which];
        if (one === undefined) continue;
        if (atMs < 0) one.remove();
        else one.schedule(atMs);
        one.expiresAtMs = atMs < 0 ? NEVER : atMs;
        expect(queue.earliestMs).toBe(Math.min(...records.map(({ expiresAtMs }) => expiresAtMs)));
        expect(queue.size).toBe(records.filter(({ expiresAtMs }) => expiresAtMs < NEVER).length);
      }
      for (let nowMs = -5; nowMs <= 50; nowMs += stepMs) {
        const expected = records
          .filter((one) => one.isQueued() && one.expiresAtMs <= nowMs)
          .sort((a, b) => a.expiresAtMs - b.expiresAtMs || (a.key < b.key ? -1 : 1));
        expect(queued.takeDue(nowMs)).toEqual(expected.map(({ key }) => key));
        expect(expected.some((one) => one.isQueued())).toBe(false);
        expect(queue.earliestMs).toBeGreaterThan(nowMs);
      }
    };
    const changes = fc.array(change, { minLength: 40, maxLength: 120, size: 'max' });
    fc.assert(fc.property(changes, fc.integer({ min: 1, max: 30 }), agrees), { numRuns: sampleOf(300) });
  });

  it('returns no item before it expires', () => {
    const queued = new Queued();
    queued.record('k').schedule(10);
    expect(queued.takeDue(9)).toEqual([]);
    expect(queued.takeDue(10)).toEqual(['k']);
    expect(queued.queue.earliestMs).toBe(NEVER);
  });

  it('holds only the items that expire, even if one is touched a million times', () => {
    const queued = new Queued();
    const [first, second, third] = [queued.record('a'), queued.record('b'), queued.record('c')];
    second.schedule(6);
    third.schedule(7);
    for (let i = 0; i < 1_000_000; i++) first.schedule(i % 3 === 0 ? NEVER : i);
    expect(queued.queue.size).toBe(2);
    expect(queued.queue.earliestMs).toBe(6);
  });

  it('stays ordered when the item that fills a hole expires before the parent of the hole', () => {
    const queued = new Queued();
    const records = [1, 10, 2, 11, 12, 3, 4].map((atMs) => {
      const one = queued.record(`${atMs}`);
      one.schedule(atMs);
      return one;
    });
    records[3]?.remove();
    expect(queued.takeDue(9)).toEqual(['1', '2', '3', '4']);
  });
});

import { describe, expect, it } from 'vitest';
import { LargeValue } from '../../../src/kv/records/large-value.ts';
import { RecordAllocator } from '../../../src/kv/records/record-allocator.ts';
import { LARGE_VALUE_FLAG, NO_LARGE_VALUE, type Segment, WordField } from '../../../src/kv/records/segment.ts';

const RECORD_BYTES = 16 * 1024;

function allocate(memory: RecordAllocator, longText = ''): { segment: Segment; at: number } {
  const segment = memory.reserve(RECORD_BYTES);
  const at = segment.end;
  segment.setWord(at, WordField.size, RECORD_BYTES);
  segment.setWord(at, WordField.lengths, longText === '' ? 0 : LARGE_VALUE_FLAG);
  segment.setWord(at, WordField.largeValueIndex, NO_LARGE_VALUE);
  if (longText !== '') segment.setLargeValue(at, LargeValue.of(Buffer.from(longText)));
  memory.commit(segment, RECORD_BYTES);
  return { segment, at };
}

describe('the record allocator', () => {
  it('compacts once a fifth of the memory is dead, even after being cleared during a snapshot', () => {
    const memory = new RecordAllocator();
    for (let i = 0; i < 60; i++) allocate(memory, 'a long value');
    memory.clear(true);
    const records = Array.from({ length: 400 }, () => allocate(memory));
    memory.addCompactionDebt(1);
    expect(memory.needsCompaction).toBe(false);
    for (const [i, { segment, at }] of records.entries()) if (i % 4 === 0) memory.free(segment, at);
    memory.addCompactionDebt(1);
    expect(memory.needsCompaction).toBe(true);
  });
});

import { beforeEach, expect, it } from 'vitest';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import { OwnBatch } from '../../../src/replica/writes/own-batch.ts';
import { batchOf } from '../support.ts';

let batch: OwnBatch;
let bytes: Buffer;
/** What was sent, as it was then and as it is now. */
let sent: { readonly before: Buffer; readonly now: Buffer }[];

beforeEach(() => {
  bytes = batchOf('key', 'value', { sessionId: 7, sequence: 3 });
  batch = new OwnBatch(3, bytes, 0, []);
  sent = [];
});

function take(taken: Buffer): boolean {
  sent.push({ before: Buffer.from(taken), now: taken });
  return true;
}

it('a batch is sent as it is, without a copy', () => {
  expect(batch.mayTakeEffect).toBe(false);
  expect(batch.send(take)).toBe(true);
  expect(batch.mayTakeEffect).toBe(true);
  expect(sent[0]?.now).toBe(bytes);
});

it('a leader that is sent a batch writes into no bytes that were sent before', () => {
  for (let entry = 1; entry <= 3; entry++) {
    batch.send(take);
    sent.at(-1)?.now.fill(entry, 0, ENTRY_HEADER_BYTES);
  }
  expect(sent.map(({ now }) => now[0])).toEqual([1, 2, 3]);
  for (const { now } of sent) expect(now.subarray(ENTRY_HEADER_BYTES)).toEqual(bytes.subarray(ENTRY_HEADER_BYTES));
});

it('a batch that nobody had room for is not copied again and again', () => {
  batch.send(take);
  const offered: Buffer[] = [];
  const refuse = (copy: Buffer) => {
    offered.push(copy);
    return false;
  };
  expect([batch.send(refuse), batch.send(refuse), batch.mayTakeEffect]).toEqual([false, false, true]);
  expect(offered[0]).not.toBe(bytes);
  expect(offered[1]).toBe(offered[0]);
});

it('a batch that goes to another session changes no bytes that were sent', () => {
  batch.send(take);
  batch.moveTo(9, 1);
  expect([batch.sequence, batch.mayTakeEffect]).toEqual([1, false]);
  expect(sent[0]?.now).toEqual(sent[0]?.before);
  batch.send(take);
  expect(readBatchHeader(sent[1]?.now ?? bytes, ENTRY_HEADER_BYTES)).toMatchObject({ sessionId: 9, sequence: 1 });
});

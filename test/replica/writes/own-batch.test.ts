import { beforeEach, expect, it } from 'vitest';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import { LocalWriteBatch } from '../../../src/replica/writes/proposer.ts';
import { batchOf } from '../support.ts';

let batch: LocalWriteBatch;
let bytes: Buffer;

beforeEach(() => {
  bytes = batchOf('key', 'value');
  batch = new LocalWriteBatch(bytes, 0, []);
});

/** Returns the bytes that were passed to the transport. */
function send(sessionId = 7, sequence = 3, hasRoom = true): Buffer {
  let offered: Buffer = Buffer.alloc(0);
  const isTaken = batch.send(sessionId, sequence, (its) => {
    offered = its;
    return hasRoom;
  });
  expect(isTaken).toBe(hasRoom);
  return offered;
}

it('a batch is sent without being copied', () => {
  expect(send()).toBe(bytes);
});

it('a leader that receives a resent batch does not modify the bytes sent earlier', () => {
  const sent = [1, 2, 3].map((entry) => send().fill(entry, 0, ENTRY_HEADER_BYTES));
  expect(sent.map((each) => each[0])).toEqual([1, 2, 3]);
  for (const each of sent) expect(each.subarray(ENTRY_HEADER_BYTES)).toEqual(bytes.subarray(ENTRY_HEADER_BYTES));
});

it('a batch that could not be sent is not copied on every retry', () => {
  send();
  const offered = send(7, 3, false);
  expect(offered).not.toBe(bytes);
  expect(send(7, 3, false)).toBe(offered);
});

it('moving a batch to another session does not modify the bytes already sent', () => {
  const headers = [send(7, 3), send(9, 1)].map((sent) => readBatchHeader(sent, ENTRY_HEADER_BYTES));
  expect(headers).toMatchObject([
    { sessionId: 7, sequence: 3 },
    { sessionId: 9, sequence: 1 },
  ]);
});

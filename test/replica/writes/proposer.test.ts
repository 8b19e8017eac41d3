import { describe, expect, it } from 'vitest';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import type { Proposer } from '../../../src/replica/writes/proposer.ts';
import { commandOf } from '../../support/write-command.ts';
import {
  bytesOf,
  changeSession,
  INCARNATION,
  installRow,
  LIMITS,
  newProposer,
  proposerIn,
  Request,
  TIMING,
} from '../support.ts';

const SELF = 3;
const SESSION = 8;

function proposerOf(limits = {}): Proposer {
  return proposerIn(SELF, SESSION, limits);
}

/** Adds a `set` of `valueBytes` bytes. */
function add(proposer: Proposer, valueBytes = 1): Request {
  const request = new Request();
  proposer.add(commandOf(Op.set, 'k', 'k'.repeat(valueBytes)), request);
  return request;
}

function addBatch(proposer: Proposer, nowMs = 0): Request {
  const request = add(proposer);
  proposer.closeBatch(nowMs);
  send(proposer, proposer.oldestSequence + proposer.unapplied - 1);
  return request;
}

function send(proposer: Proposer, sequence: number): void {
  proposer.batch(sequence)?.send(() => true);
}

/** Completes the oldest batch, all of whose commands are `stored`. */
function completeOldest(proposer: Proposer, commands = 1): void {
  const batch = find(proposer, proposer.session.id, proposer.oldestSequence);
  for (let position = 0; position < commands; position++) batch?.result(position, 'stored', null, '');
  proposer.removeOldest();
}

function find(proposer: Proposer, sessionId: number, sequence: number, nodeId = SELF) {
  return proposer.beginApplying({ proposer: nodeId, sessionId, sequence });
}

/** The time of what was accepted up to `acceptedAtMs` is up. */
function timeOut(proposer: Proposer, acceptedAtMs: number): void {
  proposer.tick(acceptedAtMs + TIMING.requestTimeoutMs);
}

/** The bytes of all batches that are not applied. */
function unappliedOf(proposer: Proposer): Buffer[] {
  return Array.from({ length: proposer.unapplied }, (_, i) => bytesOf(proposer, proposer.oldestSequence + i));
}

describe('the proposer', () => {
  it('makes one numbered batch of the commands of a turn, under its session and limits', () => {
    const proposer = proposerOf();
    add(proposer);
    add(proposer);
    proposer.closeBatch(5);
    addBatch(proposer, 6);
    const headers = unappliedOf(proposer).map((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES));
    const { itemBytesMax, storeBytesMax } = LIMITS;
    const common = { timeMs: 0, proposer: SELF, sessionId: SESSION, itemBytesMax, storeBytesMax, level: FIRST_LEVEL };
    expect(headers).toEqual([
      { ...common, sequence: 1, count: 2 },
      { ...common, sequence: 2, count: 1 },
    ]);
  });

  it('makes no batch of a turn without writes', () => {
    const proposer = proposerOf();
    proposer.closeBatch(0);
    expect(proposer.unapplied).toBe(0);
    expect(proposer.oldestSequence).toBe(1);
  });

  it('begins another batch within a turn when one is full, but for the same request', () => {
    const proposer = proposerOf({ batchBytesMax: 1000 });
    const request = new Request();
    for (let i = 0; i < 5; i++) proposer.add(commandOf(Op.set, `k${i}`, 'v'.repeat(500)), request);
    expect(proposer.unapplied).toBe(0);
    add(proposer, 500);
    add(proposer, 500);
    expect(proposer.unapplied).toBe(1);
    add(proposer);
    expect(proposer.unapplied).toBe(2);
  });

  it('gives each result to the completion of its command, once', () => {
    const proposer = proposerOf();
    const requests = [add(proposer), add(proposer)];
    proposer.closeBatch(0);
    const later = addBatch(proposer);
    const batch = find(proposer, SESSION, 1);
    batch?.result(0, 'stored', null, '');
    batch?.result(1, 'number', null, '42');
    proposer.removeOldest();
    expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['42']]);
    expect(later.outcomes).toEqual([]);
    completeOldest(proposer);
    expect(later.outcomes).toEqual(['stored']);
    expect(proposer.oldestSequence).toBe(3);
  });

  it('has only its own batches answered, in their order', () => {
    const proposer = proposerOf();
    addBatch(proposer);
    addBatch(proposer);
    expect(find(proposer, SESSION, 2)).toBeNull();
    expect(find(proposer, SESSION - 1, 1)).toBeNull();
    expect(find(proposer, SESSION, 1, SELF + 1)).toBeNull();
    expect(find(proposer, SESSION, 1)?.sequence).toBe(1);
    proposer.removeOldest();
    expect(find(proposer, SESSION, 1)).toBeNull();
    expect(find(proposer, SESSION, 2)?.sequence).toBe(2);
    proposer.removeOldest();
    expect(find(proposer, SESSION, 3)).toBeNull();
  });

  it('keeps nothing of what comes after the end of its node', () => {
    const proposer = proposerOf({ pendingWriteBytesMax: 1000 });
    addBatch(proposer);
    proposer.replicaEnded('stopping');
    for (let i = 0; i < 10; i++) {
      const late = add(proposer, 500);
      expect(proposer.hasRoom).toBe(true);
      proposer.replicaEnded('outOfService');
      expect([late.outcomes, proposer.unapplied, proposer.pendingCommands]).toEqual([['failed: outOfService'], 0, 0]);
    }
  });

  describe('whose session changes', () => {
    const row = (sessionId: number, incarnation = INCARNATION, lastSequence = 0) => ({
      ...{ sessionId, incarnation, lastSequence },
    });
    const placesOf = (proposer: Proposer) =>
      unappliedOf(proposer).map((bytes, i) => {
        const { sessionId, sequence } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
        expect(proposer.batch(proposer.oldestSequence + i)?.sequence).toBe(sequence);
        return `${sessionId}:${sequence}`;
      });

    it('has none until its own registration is applied', () => {
      const proposer = newProposer({ nodeId: SELF });
      const request = addBatch(proposer);
      changeSession(proposer, row(5, INCARNATION + 1));
      expect([proposer.session.id, find(proposer, 5, 1)]).toEqual([0, null]);
      changeSession(proposer, row(6));
      expect([proposer.session.id, placesOf(proposer)]).toEqual([6, ['6:1']]);
      addBatch(proposer);
      expect(placesOf(proposer)).toEqual(['6:1', '6:2']);
      completeOldest(proposer);
      expect(request.outcomes).toEqual(['stored']);
    });

    it('expects no batch of a session that has ended, and gives the rest to the next one, from 1', () => {
      const proposer = proposerOf();
      const requests = [addBatch(proposer, 1), addBatch(proposer, 2), addBatch(proposer, 3)];
      completeOldest(proposer);
      changeSession(proposer, row(20, INCARNATION + 1));
      expect([proposer.session.id, find(proposer, SESSION, 2)]).toEqual([0, null]);
      requests.push(addBatch(proposer, 4));
      changeSession(proposer, row(30));
      expect([proposer.oldestSequence, placesOf(proposer)]).toEqual([1, ['30:1', '30:2', '30:3']]);
      expect([1, 2, 3].map((sequence) => proposer.batch(sequence)?.mayTakeEffect)).toEqual([false, false, false]);
      for (let i = 0; i < 3; i++) completeOldest(proposer);
      expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['stored'], ['stored'], ['stored']]);
    });

    it('still fails what is too old, and only that, once', () => {
      const proposer = proposerOf();
      const [early, late] = [addBatch(proposer, 100), addBatch(proposer, 200)];
      timeOut(proposer, 100);
      changeSession(proposer, row(30));
      timeOut(proposer, 150);
      expect([early?.outcomes, late?.outcomes, proposer.pendingCommands]).toEqual([['failed: timeout'], [], 1]);
      timeOut(proposer, 200);
      expect([early?.outcomes, late?.outcomes]).toEqual([['failed: timeout'], ['failed: timeout']]);
    });

    it('by a snapshot that has applied its batches answers those', () => {
      const proposer = proposerOf();
      const requests = [addBatch(proposer), addBatch(proposer), addBatch(proposer)];
      installRow(proposer, row(SESSION, INCARNATION, 2));
      expect(requests.map(({ outcomes }) => outcomes)).toEqual([['failed: overtaken'], ['failed: overtaken'], []]);
      expect(placesOf(proposer)).toEqual([`${SESSION}:3`]);
    });

    it.each([
      ['another incarnation', INCARNATION + 1, 0],
      ['its own incarnation', INCARNATION, 40],
    ])(
      'by a snapshot with a session of %s cannot know of what it sent, and keeps what it did not send',
      (_, incarnation, sessionId) => {
        const proposer = proposerOf();
        const sent = addBatch(proposer);
        const unsent = add(proposer);
        proposer.closeBatch(0);
        installRow(proposer, row(40, incarnation));
        expect([sent.outcomes, unsent.outcomes]).toEqual([['failed: overtaken'], []]);
        expect([proposer.session.id, proposer.unapplied]).toEqual([sessionId, 1]);
        changeSession(proposer, row(50));
        expect(placesOf(proposer)).toEqual(['50:1']);
      },
    );

    it('by a snapshot goes on behind what another process has written in its session', () => {
      const proposer = proposerOf();
      installRow(proposer, row(SESSION, INCARNATION, 4));
      addBatch(proposer);
      expect(placesOf(proposer)).toEqual([`${SESSION}:5`]);
      installRow(proposer, row(40, INCARNATION, 2));
      addBatch(proposer);
      expect(placesOf(proposer)).toEqual(['40:3']);
    });

    it('keeps everything over a snapshot that comes while it has no session', () => {
      const proposer = proposerOf();
      const request = addBatch(proposer);
      changeSession(proposer, row(20, INCARNATION + 1));
      installRow(proposer, row(40));
      expect([request.outcomes, placesOf(proposer)]).toEqual([[], ['40:1']]);
    });
  });

  it('fails completions once when their time is up, keeps the place of their batch, and says nothing when it is applied', () => {
    const proposer = proposerOf();
    const early = addBatch(proposer, 100);
    const late = addBatch(proposer, 200);
    timeOut(proposer, 99);
    expect(early.outcomes).toEqual([]);
    timeOut(proposer, 100);
    timeOut(proposer, 150);
    expect(early.outcomes).toEqual(['failed: timeout']);
    expect(unappliedOf(proposer).map((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES).sequence)).toEqual([1, 2]);
    completeOldest(proposer);
    timeOut(proposer, 200);
    completeOldest(proposer);
    expect([early.outcomes, late.outcomes]).toEqual([['failed: timeout'], ['failed: timeout']]);
  });

  it('has room until what is not applied reaches its limit, and again when enough is', () => {
    const proposer = proposerOf({ pendingWriteBytesMax: 4000 });
    add(proposer, 1000);
    proposer.closeBatch(0);
    add(proposer, 2000);
    expect(proposer.hasRoom).toBe(true);
    add(proposer, 1000);
    expect(proposer.hasRoom).toBe(false);
    proposer.closeBatch(0);
    expect(proposer.hasRoom).toBe(false);
    completeOldest(proposer);
    expect(proposer.hasRoom).toBe(true);
  });

  it('keeps counting what has timed out against its limit: the memory is still in use', () => {
    const proposer = proposerOf({ pendingWriteBytesMax: 1000 });
    add(proposer, 1000);
    proposer.closeBatch(0);
    timeOut(proposer, 0);
    expect(proposer.hasRoom).toBe(false);
  });

  it('counts the commands that are not answered yet', () => {
    const proposer = proposerOf();
    addBatch(proposer, 1);
    addBatch(proposer, 2);
    add(proposer);
    expect(proposer.pendingCommands).toBe(3);
    timeOut(proposer, 1);
    expect(proposer.pendingCommands).toBe(2);
    completeOldest(proposer);
    expect(proposer.pendingCommands).toBe(2);
    completeOldest(proposer);
    expect(proposer.pendingCommands).toBe(1);
  });

  it('takes new commands while it hands out results', () => {
    const proposer = proposerOf();
    const seen: string[] = [];
    const again = {
      written: () => {
        seen.push('written');
        addBatch(proposer);
      },
      writeFailed: () => seen.push('failed'),
    };
    proposer.add(commandOf(Op.delete, 'k'), again);
    proposer.closeBatch(0);
    completeOldest(proposer);
    expect(seen).toEqual(['written']);
    expect(unappliedOf(proposer).map((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES).sequence)).toEqual([2]);
  });

  it('knows each batch by its sequence while it waits, and not before or after', () => {
    const proposer = proposerOf();
    for (let i = 0; i < 5000; i++) addBatch(proposer);
    for (let i = 0; i < 3000; i++) completeOldest(proposer);
    expect([proposer.oldestSequence, proposer.unapplied]).toEqual([3001, 2000]);
    expect([1, 3000, 5001, 9999].map((sequence) => proposer.batch(sequence))).toEqual(Array(4).fill(undefined));
    expect([3001, 5000].map((sequence) => proposer.batch(sequence)?.sequence)).toEqual([3001, 5000]);
    addBatch(proposer);
    expect(proposer.batch(5001)?.sequence).toBe(5001);
  });

  it('gets rid of what a long outage gathered without stopping the node for it', () => {
    const proposer = proposerOf();
    // So many that the test would run into its time limit if the cost of a batch grew with their number.
    const batches = 300_000;
    for (let i = 0; i < batches; i++) addBatch(proposer, i);
    for (let tick = 0; tick < 1000; tick++) timeOut(proposer, batches);
    for (let i = 0; i < batches; i++) completeOldest(proposer);
    expect(proposer.unapplied).toBe(0);
  });
});

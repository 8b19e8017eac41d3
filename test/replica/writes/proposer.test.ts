import { beforeEach, describe, expect, it } from 'vitest';
import { baseLevel } from '../../../src/base/versions.ts';
import { createRegistrationBatch, readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import type { SessionProgress } from '../../../src/kv/sessions.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import type { PeerMessage, Proposal } from '../../../src/replica/peers/messages.ts';
import { checkProposal } from '../../../src/replica/peers/peer-guard.ts';
import { Proposer } from '../../../src/replica/writes/proposer.ts';
import { WritePath } from '../../../src/replica/writes/write-path.ts';
import { commandOf } from '../../support/write-command.ts';
import { coreOf } from '../cores.ts';
import { batchOf, contextOf, INCARNATION, loopOf, Request, sendTo, TIMING } from '../support.ts';

const SELF = 2;
const SESSION = 7;
const OTHER = INCARNATION + 1;
const REGISTRATION = `${INCARNATION}:0`;
const PAUSE_MS = TIMING.electionTimeoutMs;

let core: Core;
let writes: WritePath;
let proposer: Proposer;
/** This node's record in the session table. */
let row: SessionProgress | undefined;
let sent: { to: number; message: Proposal }[];
/** How many messages the connection accepts per iteration. */
let linkTakes: number;
let nowMs: number;

beforeEach(() => {
  core = coreOf(SELF);
  row = undefined;
  sent = [];
  linkTakes = Number.POSITIVE_INFINITY;
  nowMs = 1000;
  const send = (to: number, message: PeerMessage) => {
    if (sent.length >= linkTakes || message.kind !== 'proposal') return false;
    sent.push({ to, message });
    return true;
  };
  const clock = { monotonicMs: () => nowMs };
  const context = contextOf({
    nodeId: SELF,
    clock,
    transport: { send: sendTo(send) },
    stateMachine: { level: baseLevel(), session: () => row },
  });
  writes = new WritePath(context, loopOf(core));
  proposer = new Proposer(context, loopOf(core), writes.batches, { add: send });
  follow(1);
});

function follow(leader: number, term = core.term): void {
  Object.assign(core, { leader, term });
}

/** Accepts `count` batches of one write each. */
function accept(count = 1): Request[] {
  return Array.from({ length: count }, () => {
    const request = new Request();
    writes.propose(commandOf(Op.set, 'k'), request);
    writes.closeBatchIfReady(nowMs);
    return request;
  });
}

/** Ends the iteration and returns what was sent, as `session:sequence`. */
function onIterationEnd(): string[] {
  sent = [];
  proposer.sendToLeader(nowMs);
  const headers = sent.map(({ message }) => readBatchHeader(message.bytes, ENTRY_HEADER_BYTES));
  return headers.map(({ sessionId, sequence }) => `${sessionId}:${sequence}`);
}

/** Applies a batch with these numbers. Returns whether the proposer recognized it as its own. */
function apply(sessionId: number, sequence: number, nodeId = SELF): boolean {
  const entry = sealEntry(batchOf('k', 'v', { proposer: nodeId, sessionId, sequence }), 'data', 1, 1);
  const own = proposer.beginApplying(entry);
  own?.result(0, 'stored', null, '', null);
  proposer.endApplying(entry, own, 'applied');
  return own !== null;
}

/** Applies the entry that registers a session for an incarnation of this node. */
function register(sessionId: number, incarnation = INCARNATION): void {
  const entry = sealEntry(createRegistrationBatch(ENTRY_HEADER_BYTES, SELF, incarnation), 'data', 1, sessionId);
  const own = proposer.beginApplying(entry);
  row = { sessionId, incarnation, lastSequence: 0 };
  proposer.endApplying(entry, own, 'registered');
}

function install(sessionId: number, incarnation = INCARNATION, lastSequence = 0): void {
  row = { sessionId, incarnation, lastSequence };
  proposer.onSnapshotInstalled();
}

const outcomesOf = (requests: readonly Request[]) => requests.map(({ outcomes }) => outcomes.join());

describe('a proposer without a session', () => {
  it('sends only its registration, once', () => {
    accept(2);
    expect([onIterationEnd(), writes.batches.sessionId]).toEqual([[REGISTRATION], null]);
    const [{ to, message }] = sent as [(typeof sent)[0]];
    expect([to, message.term]).toEqual([1, core.term]);
    checkProposal(SELF, message);
    nowMs += 1e6;
    expect(onIterationEnd()).toEqual([]);
  });

  it('retries if the registration could not be sent', () => {
    linkTakes = 0;
    expect(onIterationEnd()).toEqual([]);
    linkTakes = 1;
    expect(onIterationEnd()).toEqual([REGISTRATION]);
  });

  it('resends its registration to each new leader and after each reconnect', () => {
    onIterationEnd();
    follow(3, core.term + 1);
    expect([onIterationEnd(), sent[0]?.to]).toEqual([[REGISTRATION], 3]);
    proposer.onPeerConnected(3);
    expect(onIterationEnd()).toEqual([REGISTRATION]);
  });

  it('waits until its own registration is applied, and then sends its batches from the first', () => {
    const requests = accept();
    register(5, OTHER);
    expect([writes.batches.sessionId, apply(5, 1)]).toEqual([null, false]);
    register(6);
    accept();
    expect([writes.batches.sessionId, onIterationEnd()]).toEqual([6, ['6:1', '6:2']]);
    apply(6, 1);
    expect(outcomesOf(requests)).toEqual(['stored']);
  });

  it('registers immediately, without waiting to learn the previous incarnation from the log', () => {
    register(5, OTHER);
    expect(onIterationEnd()).toEqual([REGISTRATION]);
  });

  it('registers again if a snapshot shows another incarnation, which may have ended its session', () => {
    onIterationEnd();
    install(9, OTHER);
    nowMs += PAUSE_MS - 1;
    expect(onIterationEnd()).toEqual([]);
    nowMs++;
    expect(onIterationEnd()).toEqual([REGISTRATION]);
  });
});

describe('a proposer with an open session', () => {
  beforeEach(() => register(SESSION));

  it('sends its batches to the leader in order, each once', () => {
    accept(2);
    expect(onIterationEnd()).toEqual(['7:1', '7:2']);
    expect(sent).toMatchObject(Array(2).fill({ to: 1, message: { kind: 'proposal', term: core.term } }));
    accept();
    expect([onIterationEnd(), onIterationEnd()]).toEqual([['7:3'], []]);
  });

  it('waits if there is no leader', () => {
    follow(0);
    accept();
    expect(onIterationEnd()).toEqual([]);
    follow(3);
    expect([onIterationEnd(), sent[0]?.to]).toEqual([['7:1'], 3]);
  });

  it('resends unapplied batches to a new leader without modifying the bytes already sent', () => {
    accept(3);
    onIterationEnd();
    follow(SELF, 5);
    apply(SESSION, 1);
    expect(onIterationEnd()).toEqual(['7:2', '7:3']);
    expect(sent).toMatchObject(Array(2).fill({ to: SELF, message: { term: 5 } }));
    const before = sent[0]?.message.bytes;
    follow(SELF, 6);
    onIterationEnd();
    expect(sent[0]?.message.bytes).not.toBe(before);
  });

  it('resends its batches after reconnecting to the leader, but not after a period of silence', () => {
    accept(2);
    onIterationEnd();
    follow(0);
    onIterationEnd();
    proposer.onPeerConnected(3);
    follow(1);
    expect(onIterationEnd()).toEqual([]);
    follow(0);
    proposer.onPeerConnected(1);
    follow(1);
    expect(onIterationEnd()).toEqual(['7:1', '7:2']);
  });

  it('preserves the order of its batches if the send buffer is full', () => {
    accept(3);
    linkTakes = 1;
    expect(onIterationEnd()).toEqual(['7:1']);
    linkTakes = Number.POSITIVE_INFINITY;
    accept();
    expect(onIterationEnd()).toEqual(['7:2', '7:3', '7:4']);
  });

  it('receives results only for its own batches, in order', () => {
    accept(2);
    expect([apply(SESSION, 2), apply(SESSION - 1, 1), apply(SESSION, 1, SELF + 1)]).toEqual([false, false, false]);
    expect([1, 1, 2, 3].map((sequence) => apply(SESSION, sequence))).toEqual([true, false, true, false]);
  });

  it('waits before registering again if another process ended its session, so that the two do not flood the log', () => {
    proposer.onPeerConnected(1);
    onIterationEnd();
    register(9, OTHER);
    nowMs += PAUSE_MS - 1;
    expect(onIterationEnd()).toEqual([]);
    nowMs++;
    expect([onIterationEnd(), onIterationEnd()]).toEqual([[REGISTRATION], []]);
  });

  it('has a deadline only during that wait', () => {
    const deadlines = [proposer.deadlineMs()];
    register(9, OTHER);
    deadlines.push(proposer.deadlineMs());
    nowMs += PAUSE_MS;
    deadlines.push(proposer.deadlineMs());
    expect(deadlines).toEqual([Number.POSITIVE_INFINITY, nowMs, Number.POSITIVE_INFINITY]);
  });

  it('expects no batches from an ended session, and renumbers the rest from 1 in the next', () => {
    const requests = accept(3);
    onIterationEnd();
    apply(SESSION, 1);
    register(20, OTHER);
    expect([writes.batches.sessionId, apply(SESSION, 2)]).toEqual([null, false]);
    requests.push(...accept());
    register(30);
    expect(onIterationEnd()).toEqual(['30:1', '30:2', '30:3']);
    for (const sequence of [1, 2, 3]) apply(30, sequence);
    expect(outcomesOf(requests)).toEqual(Array(4).fill('stored'));
  });

  it('drops the batches that a snapshot includes', () => {
    const requests = accept(3);
    install(SESSION, INCARNATION, 2);
    expect([outcomesOf(requests), onIterationEnd()]).toEqual([['failed: overtaken', 'failed: overtaken', ''], ['7:3']]);
  });

  it.each([
    ['another incarnation', OTHER, null],
    ['its own incarnation', INCARNATION, 40],
  ])(
    'treats sent batches as having an unknown outcome if a snapshot has a later session of %s',
    (_, incarnation, sessionId) => {
      const requests = accept();
      onIterationEnd();
      proposer.onPeerConnected(1);
      requests.push(...accept());
      install(40, incarnation);
      expect([outcomesOf(requests), writes.batches.sessionId]).toEqual([['failed: overtaken', ''], sessionId]);
      register(50);
      expect(onIterationEnd()).toEqual(['50:1']);
    },
  );

  it('continues after the batches that a snapshot shows another process wrote in its session', () => {
    install(SESSION, INCARNATION, 4);
    accept();
    expect(onIterationEnd()).toEqual(['7:5']);
    install(40, INCARNATION, 2);
    accept();
    expect(onIterationEnd()).toEqual(['40:3']);
  });

  it('keeps all batches across a snapshot if the log had already shown that the session ended', () => {
    const requests = accept();
    onIterationEnd();
    register(20, OTHER);
    install(40);
    expect([outcomesOf(requests), onIterationEnd()]).toEqual([[''], ['40:1']]);
  });
});

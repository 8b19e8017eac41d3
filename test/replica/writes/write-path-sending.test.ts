import { beforeEach, describe, expect, it } from 'vitest';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import type { SessionProgress } from '../../../src/kv/sessions.ts';
import type { Core, Leadership } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import type { PeerMessage, Proposal } from '../../../src/replica/peers/messages.ts';
import { checkProposal } from '../../../src/replica/peers/peer-guard.ts';
import type { Proposer } from '../../../src/replica/writes/proposer.ts';
import { WritePath } from '../../../src/replica/writes/write-path.ts';
import { commandOf } from '../../support/write-command.ts';
import { coreOf } from '../cores.ts';
import { changeSession, INCARNATION, loopOf, newProposer, partsOf, proposerIn, Request, sendTo } from '../support.ts';

const SELF = 2;
const SESSION = 7;
const KEY = 'key';
const PAUSE_MS = 300;

describe('batches of a proposer', () => {
  let core: Core;
  let proposer: Proposer;
  let sent: { to: number; message: Proposal }[];
  let linkTakes: number;
  let nowMs: number;
  let sender: WritePath;

  beforeEach(() => {
    core = coreOf(SELF);
    proposer = proposerIn(SELF, SESSION);
    sent = [];
    linkTakes = Number.POSITIVE_INFINITY;
    sender = senderOf(proposer);
  });

  function senderOf(source: Proposer): WritePath {
    const send = (to: number, message: PeerMessage) => {
      if (sent.length >= linkTakes || message.kind !== 'proposal') return false;
      sent.push({ to, message });
      return true;
    };
    return new WritePath(partsOf({ transport: { send: sendTo(send) } }), loopOf(core), source, { add: send });
  }

  function follow(leader: number, term = core.term): void {
    Object.assign(core, { role: 'follower', leader, term, leading: null });
  }

  function lead(term = core.term): void {
    Object.assign(core, { role: 'leader', leader: SELF, term, leading: {} as Leadership });
  }

  function accept(count = 1): void {
    for (let i = 0; i < count; i++) {
      proposer.add(commandOf(Op.incr, KEY, '', { low: 1 }), new Request());
      proposer.closeBatch(0);
    }
  }

  function complete(count = 1): void {
    for (let i = 0; i < count; i++) proposer.removeOldest();
  }

  function sequencesSent(): number[] {
    return sent.splice(0).map(({ message }) => readBatchHeader(message.bytes, ENTRY_HEADER_BYTES).sequence);
  }

  it('go to the leader in order, each once', () => {
    follow(1);
    accept(2);
    sender.endTurn(0);
    expect(sent.map(({ to }) => to)).toEqual([1, 1]);
    expect(sent[1]?.message).toMatchObject({ kind: 'proposal', term: 4 });
    expect(sequencesSent()).toEqual([1, 2]);
    accept();
    sender.endTurn(0);
    sender.endTurn(0);
    expect(sequencesSent()).toEqual([3]);
  });

  describe('of an incarnation without a session', () => {
    const OTHERS = { sessionId: 9, incarnation: INCARNATION + 1, lastSequence: 0 };
    const OWN = { sessionId: 12, incarnation: INCARNATION, lastSequence: 0 };
    function change(row: SessionProgress, atMs: number): void {
      nowMs = atMs;
      changeSession(proposer, row);
    }

    beforeEach(() => {
      const clock = { wallMs: () => 0, monotonicMs: () => nowMs };
      proposer = newProposer({ nodeId: SELF, clock, timing: { electionTimeoutMs: PAUSE_MS } });
      sender = senderOf(proposer);
    });

    it('wait for it: only the registration goes to the leader, once', () => {
      follow(1);
      accept(2);
      sender.endTurn(0);
      sender.endTurn(1e6);
      const [{ to, message }] = sent as [(typeof sent)[0]];
      expect([sent.length, to, message.term]).toEqual([1, 1, core.term]);
      const numbers = { proposer: SELF, sessionId: INCARNATION, sequence: 0 };
      expect(readBatchHeader(message.bytes, ENTRY_HEADER_BYTES)).toMatchObject(numbers);
      checkProposal(SELF, message);
    });

    it('wait if the link takes no registration, which is tried again', () => {
      follow(1);
      linkTakes = 0;
      sender.endTurn(0);
      linkTakes = 1;
      sender.endTurn(0);
      expect(sequencesSent()).toEqual([0]);
    });

    it('have the registration sent to each new leader', () => {
      follow(1);
      sender.endTurn(0);
      follow(3, core.term + 1);
      sender.endTurn(0);
      expect(sent.splice(0).map(({ to }) => to)).toEqual([1, 3]);
    });

    it('go to the leader once there is a session, from the first', () => {
      follow(1);
      accept(2);
      sender.endTurn(0);
      change(OWN, 0);
      sent = [];
      sender.endTurn(0);
      const [{ message }] = sent as [(typeof sent)[0]];
      expect(readBatchHeader(message.bytes, ENTRY_HEADER_BYTES).sessionId).toBe(12);
      expect(sequencesSent()).toEqual([1, 2]);
    });

    it('register again only after a while if another one has ended their session: two that run would fill the log', () => {
      follow(1);
      change(OWN, 900);
      change(OTHERS, 1000);
      sender.endTurn(1299);
      expect(sent).toEqual([]);
      sender.endTurn(1300);
      sender.endTurn(1e6);
      expect(sequencesSent()).toEqual([0]);
    });

    it('register again if a snapshot shows another one, which may have ended a session that began in it', () => {
      follow(1);
      sender.endTurn(0);
      sent = [];
      change(OTHERS, 1000);
      sender.endTurn(1299);
      expect(sent).toEqual([]);
      sender.endTurn(1300);
      expect(sequencesSent()).toEqual([0]);
    });

    it('register at once though the log still has to say which one was there before', () => {
      change(OTHERS, 1000);
      follow(1);
      sender.endTurn(1000);
      expect(sequencesSent()).toEqual([0]);
    });
  });

  it('wait if no leader', () => {
    accept();
    sender.endTurn(0);
    expect(sent).toEqual([]);
    follow(3);
    sender.endTurn(0);
    expect(sent.map(({ to }) => to)).toEqual([3]);
  });

  it('go to a new leader from the oldest that is not applied', () => {
    follow(1);
    accept(3);
    sender.endTurn(0);
    complete();
    sent = [];
    follow(3, 5);
    sender.endTurn(0);
    expect(sent[0]?.message).toMatchObject({ term: 5 });
    expect(sequencesSent()).toEqual([2, 3]);
  });

  it('go again to the leader of a term over a new link, but not if it was only silent for a while', () => {
    follow(1);
    accept(2);
    sender.endTurn(0);
    sent = [];
    follow(0);
    follow(1);
    sender.endTurn(0);
    expect(sequencesSent()).toEqual([]);
    follow(0);
    sender.linkUp(3);
    sender.linkUp(1);
    follow(1);
    sender.endTurn(0);
    expect(sequencesSent()).toEqual([1, 2]);
  });

  it('stay in order if a link takes no more', () => {
    follow(1);
    accept(3);
    linkTakes = 1;
    sender.endTurn(0);
    expect(sequencesSent()).toEqual([1]);
    linkTakes = Number.POSITIVE_INFINITY;
    accept();
    sender.endTurn(0);
    expect(sequencesSent()).toEqual([2, 3, 4]);
  });

  it('go to this node itself if it leads', () => {
    lead();
    accept(2);
    sender.endTurn(0);
    expect(sent.map(({ to }) => to)).toEqual([SELF, SELF]);
    expect(sequencesSent()).toEqual([1, 2]);
  });
});

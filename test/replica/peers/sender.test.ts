import { beforeEach, expect, it } from 'vitest';
import { Sender } from '../../../src/replica/peers/sender.ts';
import { decodeMessage } from '../../../src/replica/peers/wire.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf } from '../support.ts';

let linkTakes: boolean;
let sent: Buffer[];
/** The heartbeat rounds reported to the cluster clock. */
let told: number[];
let sender: Sender;

beforeEach(() => {
  linkTakes = true;
  sent = [];
  told = [];
  const send = (_: number, context: readonly Buffer[]) => linkTakes && sent.push(Buffer.concat(context)) > 0;
  const context = contextOf({ transport: { send }, clock: { wallMs: () => 5100 } });
  sender = new Sender(context, loopOf(coreOf(1)), () => true, { onHeartbeatSent: ({ round }) => told.push(round) });
});

it('a heartbeat response carries the wall time and whether this node wants every commit notice', () => {
  const rights = { directoryId: 0, cannotVote: false, diskFull: false };
  const reply = { kind: 'heartbeatReply', from: 1, to: 2, term: 3, round: 4, ...rights } as const;
  sender.send(reply);
  expect(sent.map((frame) => decodeMessage(frame, 1, 2))).toEqual([{ ...reply, wallMs: 5100, wantsCommits: true }]);
});

it('a heartbeat is timed only if it was actually sent', () => {
  for (const round of [1, 2]) {
    linkTakes = round === 2;
    const numbers = { commitIndex: 0, directoryId: 0, round };
    sender.send({ kind: 'heartbeat', from: 1, to: 2, term: 1, ...numbers, clusterFull: false });
  }
  expect(told).toEqual([2]);
});

it('a follower that has read is notified of every commit, until it reports that it has no subscribers', () => {
  const envelope = { from: 1, to: 2, term: 1 };
  const noticesOf = (index: number) => {
    sent = [];
    sender.send({ kind: 'commit', ...envelope, index, indexTerm: 1, commitIndex: index });
    sender.sendCommits();
    return sent.length;
  };
  expect(noticesOf(1)).toBe(0);
  sender.send({ kind: 'readIndexReply', ...envelope, id: 1, index: 1 });
  expect([noticesOf(2), noticesOf(3)]).toEqual([1, 1]);
  const status = { directoryId: 0, cannotVote: false, diskFull: false, wallMs: 0, wantsCommits: false };
  sender.handleHeartbeatReply({ kind: 'heartbeatReply', from: 2, to: 1, term: 1, round: 1, ...status });
  expect(noticesOf(4)).toBe(0);
});

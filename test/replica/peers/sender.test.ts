import { beforeEach, describe, expect, it } from 'vitest';
import type { ReplicaMetrics } from '../../../src/replica/metrics.ts';
import { Sender } from '../../../src/replica/peers/sender.ts';
import { decodeMessage } from '../../../src/replica/peers/wire.ts';
import { coreOf } from '../cores.ts';
import { loopOf, newMetrics, partsOf } from '../support.ts';

let nowMs: number;
let linkTakes: boolean;
let metrics: ReplicaMetrics;
let sent: Buffer[];
let sender: Sender;

beforeEach(() => {
  nowMs = 100;
  linkTakes = true;
  metrics = newMetrics();
  sent = [];
  const send = (_: number, parts: readonly Buffer[]) => linkTakes && sent.push(Buffer.concat(parts)) > 0;
  const clock = { monotonicMs: () => nowMs, wallMs: () => 5000 + nowMs };
  sender = new Sender(partsOf({ transport: { send }, clock, metrics }), loopOf(coreOf(1)), { isFollowed: true });
});

describe('an answer to a heartbeat', () => {
  function beat(round: number, atMs: number, { to = 2, term = 1 } = {}): void {
    nowMs = atMs;
    const numbers = { commitIndex: 0, directoryId: 0, round };
    sender.send({ kind: 'heartbeat', from: 1, to, term, ...numbers, clusterFull: false });
  }

  function answered(from: number, round: number): number | null {
    const rights = { directoryId: 0, withoutRights: false, diskFull: false };
    return sender.heartbeatAnswered({
      ...{ kind: 'heartbeatReply', from, to: 1, term: 1, round, ...rights },
      ...{ wallMs: 0, isFollowed: false },
    });
  }

  it('leaves with the time of the clock, and says whether clients follow the store', () => {
    const rights = { directoryId: 0, withoutRights: false, diskFull: false };
    const reply = { kind: 'heartbeatReply', from: 1, to: 2, term: 3, round: 4, ...rights } as const;
    sender.send(reply);
    expect(sent.map((frame) => decodeMessage(frame, 1, 2))).toEqual([{ ...reply, wallMs: 5100, isFollowed: true }]);
  });

  it('tells when that heartbeat was sent, and how long the way there and back is', () => {
    beat(1, 100);
    beat(1, 101, { to: 3 });
    beat(2, 150);
    nowMs = 1100;
    expect([answered(2, 1), answered(2, 2)]).toEqual([100, null]);
    beat(3, 2000);
    expect([answered(2, 3), answered(3, 1)]).toEqual([2000, 101]);
    expect([...metrics.lastRoundTripMs]).toEqual([
      [2, 0],
      [3, 1899],
    ]);
  });

  it('tells nothing of one that was lost, and the next one does again', () => {
    linkTakes = false;
    beat(1, 100);
    linkTakes = true;
    beat(2, 200);
    beat(3, 300);
    expect(answered(2, 3)).toBe(null);
    beat(4, 400);
    expect(answered(2, 4)).toBe(400);
  });

  it('is awaited anew in each term', () => {
    beat(1, 100);
    beat(2, 200, { term: 2 });
    expect(answered(2, 2)).toBe(200);
  });
});

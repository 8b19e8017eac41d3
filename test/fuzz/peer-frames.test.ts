import { expect, it } from 'vitest';
import { decodeMessage, MESSAGE_KIND_CODES } from '../../src/replica/peers/wire.ts';
import { isPeerProtocolError } from '../../src/transport/peer-socket.ts';
import { Cluster, ELECTION_MS } from '../replica/cluster.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { PeerFrames, type Target } from './peer-frames.ts';

const ROUNDS = 150;
const FRAMES_PER_ROUND = 50;
const FRAMES_DECODED_MAX = 20_000;

function targetOf(cluster: Cluster, from: number, to: number): Target {
  const { term, lastLogIndex: lastIndex, commitIndex, leader, clusterId } = cluster.replica(to).status();
  // A node without a known leader trusts the first sender that claims to be one.
  const isFromLeader = leader === 0 || leader === from || cluster.leader() === from;
  return { term, lastIndex, commitIndex, clusterId, isFromLeader };
}

/**
 * Returns whether the node accepted the frame. Any error other than the one that closes the connection would crash a
 * process.
 */
function takes(frame: Buffer, receive: () => void): boolean {
  try {
    receive();
    return true;
  } catch (error) {
    if (isPeerProtocolError(error)) return false;
    throw new Error(`RAFTKV_SEED=${SEED}: the frame ${frame.toString('hex')} ended the node`, { cause: error });
  }
}

it(`forged frames cover every frame type, with well-formed samples of each (RAFTKV_SEED=${SEED})`, () => {
  const frames = new PeerFrames(new Random(SEED));
  const target = { term: 5, lastIndex: 9, commitIndex: 8, clusterId: '', isFromLeader: false };
  const kinds = new Set<string>();
  const all = Object.keys(MESSAGE_KIND_CODES).sort();
  for (let i = 0; i < FRAMES_DECODED_MAX && kinds.size < all.length; i++) {
    try {
      kinds.add(decodeMessage(frames.next(target), 2, 1).kind);
    } catch {
      // Most frames are rejected.
    }
  }
  expect([...kinds].sort()).toEqual(all);
});

it(`forged peer frames neither crash a node nor change the state (RAFTKV_SEED=${SEED})`, { tags: 'long' }, async () => {
  const cluster = await Cluster.start();
  const random = new Random(SEED);
  const frames = new PeerFrames(random);
  let taken = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const from = 1 + random.below(3);
    const to = 1 + ((from + random.below(2)) % 3);
    const { replica, fatal } = cluster.node(to);
    for (let i = 0; i < FRAMES_PER_ROUND; i++) {
      const target = targetOf(cluster, from, to);
      const isBulk = random.chance(0.1);
      const frame = isBulk ? frames.nextBulk(target) : frames.next(target);
      const receive = () =>
        isBulk ? replica.peerEvents.onSnapshotFrame(from, frame) : replica.peerEvents.onFrame(from, frame);
      if (takes(frame, receive)) taken++;
      if (fatal.length > 0)
        throw new Error(`RAFTKV_SEED=${SEED}: the frame ${frame.toString('hex')} ended node ${to}`, {
          cause: fatal[0],
        });
    }
    if (round % 10 === 0) await cluster.run(20);
  }
  expect(taken).toBeGreaterThan(ROUNDS);
  // Drop the forged connections, so that the nodes reconnect to each other.
  for (const id of cluster.ids) cluster.isolate(id);
  await cluster.run(100);
  for (const id of cluster.ids) cluster.rejoin(id);
  await cluster.run(10 * ELECTION_MS);
  const writes = cluster.ids.map((id) => cluster.set(id, `${id}`, 'after'));
  await cluster.run(2 * ELECTION_MS);
  expect(writes.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['stored'], ['stored']]);
  expect(cluster.ids.map((id) => cluster.value(id, 'forged'))).toEqual([undefined, undefined, undefined]);
  expect(new Set(cluster.ids.map((id) => cluster.replica(id).stateMachine.hash())).size).toBe(1);
  expect(cluster.ids.flatMap((id) => cluster.node(id).fatal)).toEqual([]);
});

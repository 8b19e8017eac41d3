import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { PeerGuard } from '../../src/replica/peers/peer-guard.ts';
import { FRAME_HEADER_BYTES, type FrameType, writeFrameHeader } from '../../src/transport/frame.ts';
import { encodeHello } from '../../src/transport/handshake.ts';
import { coreOf } from '../replica/cores.ts';
import { contextOf } from '../replica/support.ts';
import { type Cluster, startCluster, until } from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { sampleOf } from '../support/sweep.ts';
import { PeerFrames, type Target } from './peer-frames.ts';

/**
 * Sends the same frames as peer-frames.test.ts to real node processes, while impersonating node 3. The real node 3
 * starts afterwards, and all three nodes must have the same state.
 */
const FRAMES = Number(process.env['RAFTKV_FRAMES'] ?? sampleOf(500_000));
const FRAMES_PER_VISIT = 1000;
const IMPOSTOR = 3;
const KEYS = 50;
/** A node may close the connection immediately, or only when one of its timers fires. */
const VISIT_MS_MAX = 3_000;

type Dial = (port: number) => Socket;

it.each([
  ['plain', false],
  ['with TLS', true],
])('forged frames neither crash a process nor change the state: %s', { timeout: 900_000 }, async (_, secure) => {
  console.log(`RAFTKV_SEED=${SEED}`);
  const cluster = await startCluster({ secure });
  onTestFinished(() => cluster.stop());
  const client = await cluster.connect(1);
  for (let i = 0; i < KEYS; i++) expect(await client.set(`k${i}`, `v${i}`)).toBe('STORED');
  await cluster.kill(IMPOSTOR);
  const pids = [1, 2].map((id) => cluster.pid(id));

  const dial = secure ? secureDial(cluster) : (port: number) => connect(port, '127.0.0.1');
  const sent = await Promise.all([1, 2].map((id) => attack(cluster, id, dial)));
  console.log(`${sent[0]} and ${sent[1]} frames, after which the nodes were to close the connection`);

  expect([1, 2].map((id) => cluster.isRunning(id) && cluster.pid(id))).toEqual(pids);
  await cluster.start(IMPOSTOR);
  await cluster.serving(IMPOSTOR);
  for (const { id } of cluster.nodes) {
    const reader = await cluster.connect(id);
    for (let i = 0; i < KEYS; i++) expect(await reader.get(`k${i}`)).toBe(`v${i}`);
  }
  await until('equal states', async () => {
    const { code, stdout } = await cluster.command('check', '--json');
    if (code !== 0) return undefined;
    const { nodes } = JSON.parse(stdout) as { nodes: { digest: string | null }[] };
    return nodes.length === 3 && nodes.every(({ digest }) => digest !== null) ? true : undefined;
  });
  for (const { id } of cluster.nodes) await cluster.kill(id, 'SIGTERM');
  for (const { id } of cluster.nodes)
    expect(await runCommand(['log', 'verify', cluster.directory(id)])).toMatchObject({ code: 0 });
});

/** Opens connections one at a time. Each ends with the first frame that the node rejects. */
async function attack(cluster: Cluster, to: number, dial: Dial): Promise<number> {
  const random = new Random(SEED, to);
  const frames = new PeerFrames(random);
  let sent = 0;
  for (let visit = 1; sent < FRAMES; visit++) {
    const status = await cluster.status(to);
    if (status === null) continue;
    const { term, lastLogIndex: lastIndex, commitIndex, clusterId, leader } = status;
    // A node without a known leader trusts the first sender that claims to be one.
    const isFromLeader = leader === 0 || leader === IMPOSTOR;
    const target = { term, lastIndex, commitIndex, clusterId, isFromLeader };
    const guard = guardOf(to, target, leader);
    const channel = random.chance(0.1) ? 'bulk' : 'main';
    const harmless: Buffer[] = [];
    let last: Buffer = Buffer.alloc(0);
    while (harmless.length < FRAMES_PER_VISIT) {
      const frame = channel === 'bulk' ? frames.nextBulk(target) : frames.next(target);
      if (channel === 'bulk' ? frame.length >= 36 : isTaken(guard, frame)) harmless.push(frame);
      else last = frame;
    }
    const hello = encodeHello({ selfId: IMPOSTOR, clusterName: 'test', clusterId, incarnation: visit }, to, channel);
    const early = random.chance(0.05) ? [frameOf('data', last)] : [];
    // The node's state may have changed so that it accepts the last frame. An empty frame always makes it close the
    // connection.
    const data = [...harmless, last, Buffer.alloc(0)].map((payload) => frameOf('data', payload));
    const bytes = Buffer.concat([...early, frameOf('hello', hello), frameOf('ping', Buffer.alloc(0)), ...data]);
    await exchange(dial(cluster.node(to).peerPort), bytes);
    if (early.length === 0) sent += data.length;
  }
  return sent;
}

/** Builds a guard that predicts the node's decisions, as far as its status allows. */
function guardOf(id: number, { term, lastIndex, commitIndex, clusterId }: Target, leader: number): PeerGuard {
  const core = coreOf(id, { term });
  core.leader = leader;
  core.log.lastIndex = lastIndex;
  core.log.commitIndex = commitIndex;
  return new PeerGuard(contextOf({ meta: { clusterId } }), core);
}

function isTaken(guard: PeerGuard, frame: Buffer): boolean {
  try {
    guard.decode(IMPOSTOR, frame);
    return true;
  } catch {
    return false;
  }
}

/** Sends the bytes, and resolves once the node has closed the connection. */
function exchange(socket: Socket, bytes: Buffer): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => socket.destroy(), VISIT_MS_MAX);
    socket.on('error', () => {});
    socket.on('close', () => {
      clearTimeout(timer);
      resolve();
    });
    socket.resume();
    socket.write(bytes);
  });
}

function secureDial(cluster: Cluster): Dial {
  const read = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const identity = { ca: read('ca.crt'), cert: read(`node-${IMPOSTOR}.crt`), key: read(`node-${IMPOSTOR}.key`) };
  return (port) => connectTls({ host: '127.0.0.1', port, ...identity, checkServerIdentity: () => undefined });
}

function frameOf(type: FrameType, payload: Buffer): Buffer {
  const header = Buffer.alloc(FRAME_HEADER_BYTES);
  writeFrameHeader(header, 0, type, [payload], payload.length);
  return Buffer.concat([header, payload]);
}

import type { DiskOperation } from '../support/memory-disk.ts';
import type { Random } from '../support/random.ts';
import type { ClusterChecks } from './checks.ts';
import { outputOf } from './clients.ts';
import type { Faults } from './faults.ts';
import type { History } from './history.ts';
import type { IntactDirectories } from './intact-directories.ts';
import type { Network } from './network.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { isRefused, isWithoutOutcome, ReplyReader } from './replies.ts';
import { bytesOf, type Request, request } from './requests.ts';
import type { World } from './world.ts';

/** The context in which a scenario runs, and the steps that scenarios are built from. */
export interface Scene {
  readonly world: World;
  readonly plan: Plan;
  readonly random: Random;
  /** The members of the cluster. */
  readonly nodes: readonly SimNode[];
  readonly network: Network;
  readonly faults: Faults;
  readonly directories: IntactDirectories;
  readonly checks: ClusterChecks;
  readonly history: History;
}

/** Enough writes to trigger a snapshot in runs with frequent snapshots. Other runs don't wait for one. */
export const FILLING_WRITES_MAX = 80;
/** The value size of each filling write, close to the item size limit. */
const FILLING_BYTES = 1400;
const CLIENT = 5000;
/** The key that scenarios use as a counter. */
export const KEY = 'scenario';

export function isLogWrite({ kind, path, dataSync }: DiskOperation): boolean {
  return kind === 'write' && dataSync && path.includes('/wal/');
}

export function filling(): Request {
  return request({ kind: 'set', key: `${KEY}-filling`, value: '-'.repeat(FILLING_BYTES) });
}

/** Sends writes one at a time until `done` returns true. */
export function fill(scene: Scene, node: SimNode, done: () => boolean, bytes = FILLING_BYTES): boolean {
  const value = '-'.repeat(Math.min(FILLING_BYTES, bytes));
  for (let write = 0; write < FILLING_WRITES_MAX && !done(); write++) {
    const question = ask(scene, node, [request({ kind: 'set', key: `${KEY}-filling`, value })], false);
    wait(scene, 2, () => question.over || done());
  }
  return done();
}

export interface Question {
  over: boolean;
  /** Whether every request got a reply. */
  answered: boolean;
}

/** Sends requests to a node once, without retries. Keys that are not `remembered` in the history are read only here. */
export function ask(scene: Scene, node: SimNode, asked: readonly Request[], remembered = true): Question {
  const { world, history } = scene;
  const question = { over: false, answered: false };
  const call = world.nextMoment();
  const reader = new ReplyReader();
  const open = [...asked];
  const giveUp = () => {
    if (question.over) return;
    question.over = true;
    if (remembered) for (const { input } of open) history.record(CLIENT, input, undefined, call);
  };
  const socket = node.connect({
    onBytes: (bytes) => {
      if (question.over) return;
      reader.append(bytes);
      for (let reply = reader.next(); reply !== null; reply = reader.next()) {
        const each = open.shift();
        if (each === undefined) return;
        const isKnown = !isWithoutOutcome(reply) && !isRefused(reply);
        if (remembered) history.record(CLIENT, each.input, isKnown ? outputOf(each.input, reply) : undefined, call);
      }
      question.answered = open.length === 0;
      question.over = question.answered;
    },
    onClosed: giveUp,
  });
  if (socket === null) giveUp();
  else socket.send(Buffer.from(asked.map(bytesOf).join(''), 'latin1'));
  return question;
}

export function isAnswered(scene: Scene, question: Question): boolean {
  wait(scene, 10, () => question.over);
  return question.answered;
}

/** Waits for `done` for up to the given number of election timeouts. Returns false on timeout. */
export function wait({ world, plan }: Scene, timeouts: number, done: () => boolean = () => false): boolean {
  world.run(world.nowMs + timeouts * plan.timing.electionTimeoutMs, done);
  return world.violation === null && done();
}

export function comesUp(scene: Scene, node: SimNode): boolean {
  node.start();
  return wait(scene, 10, () => node.running !== null);
}

/** Picks another node, or the same node in a single-node cluster. */
export function otherThan({ random, nodes }: Scene, victim: SimNode): SimNode {
  return nodes.length === 1 ? victim : random.pick(nodes.filter((node) => node !== victim));
}

export function separate({ nodes, network }: Scene, { id }: SimNode): void {
  for (const other of nodes) {
    if (other.id === id) continue;
    network.partition(id, other.id);
    network.partition(other.id, id);
  }
}

/** Reconnects two nodes. Data in flight to the first node is lost. */
export function linkAnew({ network }: Scene, { id: a }: SimNode, { id: b }: SimNode): void {
  network.reset('main', a, b);
  network.heal(a, b);
  network.heal(b, a);
}

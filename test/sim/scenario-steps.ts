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
import { isOutcomeUnknown, isRefused, ReplyReader } from './replies.ts';
import { bytesOf, type Request, request } from './requests.ts';
import type { World } from './world.ts';

/** The context in which a scenario runs, and the steps that scenarios are built from. */
export interface ScenarioContext {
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
export const FILLER_WRITES_MAX = 80;
/** The value size of each filler write, close to the item size limit. */
const FILLER_BYTES = 1400;
const CLIENT = 5000;
/** The key that scenarios use as a counter. */
export const KEY = 'scenario';

export function isLogWrite({ kind, path, dataSync }: DiskOperation): boolean {
  return kind === 'write' && dataSync && path.includes('/wal/');
}

export function fillerWrite(): Request {
  return request({ kind: 'set', key: `${KEY}-filling`, value: '-'.repeat(FILLER_BYTES) });
}

/** Sends writes one at a time until `done` returns true. */
export function writeUntil(
  context: ScenarioContext,
  node: SimNode,
  done: () => boolean,
  bytes = FILLER_BYTES,
): boolean {
  const value = '-'.repeat(Math.min(FILLER_BYTES, bytes));
  for (let write = 0; write < FILLER_WRITES_MAX && !done(); write++) {
    const exchange = send(context, node, [request({ kind: 'set', key: `${KEY}-filling`, value })], false);
    wait(context, 2, () => exchange.isFinished || done());
  }
  return done();
}

export interface Exchange {
  isFinished: boolean;
  /** Whether every request got a reply. */
  hasAllReplies: boolean;
}

/** Sends requests to a node once, without retries. `isRecorded` is false for keys that no client reads. */
export function send(
  context: ScenarioContext,
  node: SimNode,
  requests: readonly Request[],
  isRecorded = true,
): Exchange {
  const { world, history } = context;
  const exchange = { isFinished: false, hasAllReplies: false };
  const call = world.nextTimestamp();
  const reader = new ReplyReader();
  const open = [...requests];
  const giveUp = () => {
    if (exchange.isFinished) return;
    exchange.isFinished = true;
    if (isRecorded) for (const { input } of open) history.record(CLIENT, input, undefined, call);
  };
  const socket = node.connect({
    onBytes: (bytes) => {
      if (exchange.isFinished) return;
      reader.append(bytes);
      for (let reply = reader.next(); reply !== null; reply = reader.next()) {
        const each = open.shift();
        if (each === undefined) return;
        const isKnown = !isOutcomeUnknown(reply) && !isRefused(reply);
        if (isRecorded) history.record(CLIENT, each.input, isKnown ? outputOf(each.input, reply) : undefined, call);
      }
      exchange.hasAllReplies = open.length === 0;
      exchange.isFinished = exchange.hasAllReplies;
    },
    onClosed: giveUp,
  });
  if (socket === null) giveUp();
  else socket.send(Buffer.from(requests.map(bytesOf).join(''), 'latin1'));
  return exchange;
}

export function waitForReplies(context: ScenarioContext, exchange: Exchange): boolean {
  wait(context, 10, () => exchange.isFinished);
  return exchange.hasAllReplies;
}

/** Waits for `done` for up to the given number of election timeouts. Returns false on timeout. */
export function wait({ world, plan }: ScenarioContext, timeouts: number, done: () => boolean = () => false): boolean {
  world.run(world.nowMs + timeouts * plan.timing.electionTimeoutMs, done);
  return world.violation === null && done();
}

export function startAndWait(context: ScenarioContext, node: SimNode): boolean {
  node.start();
  return wait(context, 10, () => node.running !== null);
}

/** Picks another node, or the same node in a single-node cluster. */
export function pickOtherNode({ random, nodes }: ScenarioContext, victim: SimNode): SimNode {
  return nodes.length === 1 ? victim : random.pick(nodes.filter((node) => node !== victim));
}

export function isolate({ nodes, network }: ScenarioContext, { id }: SimNode): void {
  for (const other of nodes) {
    if (other.id === id) continue;
    network.partition(id, other.id);
    network.partition(other.id, id);
  }
}

/** Reconnects two nodes. Data in flight to the first node is lost. */
export function reconnect({ network }: ScenarioContext, { id: a }: SimNode, { id: b }: SimNode): void {
  network.reset('main', a, b);
  network.heal(a, b);
  network.heal(b, a);
}

import { lockIdOf } from '../../src/base/lock-id.ts';
import { MetaFlag, MetaMode } from '../../src/kv/operations/meta.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { Selection } from '../../src/replay/changes.ts';
import { metaValue, transactionOf } from '../kv/harness.ts';
import type { Random } from '../support/random.ts';
import { changedKeys, type ObservedCluster, type Request } from './observed-cluster.ts';

/** Random requests and operator actions. There are few keys and values, so keys often return to an earlier state. */

const TRANSACTION_KEYS = ['a:1', 'a:2', 'a:\xff\x00', 'b:1', 'b:2', 'b:\x1b\xc3'];
export const KEYS = [...TRANSACTION_KEYS, 'a: 3'];
export const LOCK_KEY = 'a:lock';
const LOCK_VALUE = lockIdOf('00000000-0000-4000-8000-000000000000');
const VALUES = ['', '1', '1', '1', '7', '7', '\x00\xfe\r\n', 'y'.repeat(30), 'too large'.repeat(20)];
const AUTHORS = [{}, { author: 'deploy' }, { author: 'shöp' }];
const META_FLAGS = [MetaFlag.exptime, MetaFlag.vivify, MetaFlag.invalidate, MetaFlag.removeValue, MetaFlag.decrement];
const TRANSACTION_OPS = [Op.set, Op.set, Op.set, Op.put, Op.add, Op.cas, Op.delete, Op.incr, Op.touch, Op.check];
const OPS = [
  ...Object.values(Op).filter((op) => op <= Op.get || (op >= Op.put && op <= Op.casKeepTtl)),
  ...[Op.set, Op.set, Op.set, Op.touch, Op.delete, Op.transaction, Op.transaction, Op.transaction, Op.transaction],
];

function randomRequest(cluster: ObservedCluster, ops: readonly Op[], keys: readonly string[]): Request {
  const { random } = cluster;
  const [op, key, value] = [random.pick(ops), random.pick(keys), random.pick(VALUES)];
  const fields = { op, key, flags: random.pick([0, 0, 0, 1]), exptime: random.pick([0, 0, 0, 2, 5, 60, -1]) };
  const meta = {
    flagBits: META_FLAGS.reduce<number>((all, flag) => all | (random.chance(0.4) ? flag : 0), 0),
    deltaLow: 1,
  };
  switch (op) {
    case Op.flushAll:
      return { op, arg: random.pick([0n, 1n, 3n]) };
    case Op.transaction:
      return transactionOf(
        Array.from({ length: 2 + random.below(2) }, () => randomRequest(cluster, TRANSACTION_OPS, TRANSACTION_KEYS)),
      );
    case Op.metaSet:
      return { ...fields, value: metaValue({ ...meta, mode: random.pick(Object.values(MetaMode)) }, value) };
    case Op.metaGet:
      return { ...fields, value: metaValue(meta), ...(!(meta.flagBits & MetaFlag.exptime) && { purpose: 'read' }) };
    case Op.metaDelete:
    case Op.metaArithmetic:
      return { ...fields, value: metaValue(meta) };
    case Op.get:
      return { op, key, purpose: 'read' };
    case Op.incr:
    case Op.decr:
      return { op, key, arg: BigInt(random.below(8)) };
    default:
      return { ...fields, value: op <= Op.cas || op >= Op.put ? value : '', arg: cluster.casOf(key) };
  }
}

/** A conditional touch, as the client library sends it. */
function renewalOf(cluster: ObservedCluster, key: string): Request {
  return transactionOf([
    { op: Op.check, key, arg: cluster.casOf(key) },
    { op: Op.touch, key, exptime: 5 },
  ]);
}

/** Takes, renews (in both ways) or releases the lock. */
function lockRequest(cluster: ObservedCluster): Request {
  const item = { key: LOCK_KEY, value: LOCK_VALUE, exptime: 5, arg: cluster.casOf(LOCK_KEY) };
  if (item.arg === 0n) return { ...item, op: Op.add };
  return cluster.random.pick([renewalOf(cluster, LOCK_KEY), { ...item, op: Op.cas }, { op: Op.delete, key: LOCK_KEY }]);
}

/** Writes items as `raftkv import --overwrite` does. */
function importItems(cluster: ObservedCluster): void {
  const { random } = cluster;
  for (const key of KEYS.filter(() => random.chance(0.6))) {
    const arg = cluster.casOf(key);
    const value = metaValue(arg === 0n ? { mode: MetaMode.add } : { flagBits: MetaFlag.cas }, random.pick(['1', '7']));
    cluster.send({ op: Op.metaSet, key, value, arg, author: 'deploy' });
  }
}

/** One round of everything but undo. */
export async function randomRound(cluster: ObservedCluster, directory: string, mayFlush = true): Promise<void> {
  const { random } = cluster;
  const bySomeone = (request: Request) => ({ ...request, ...random.pick(AUTHORS) });
  const ops = OPS.filter((op) => mayFlush || op !== Op.flushAll);
  const request = () => bySomeone(randomRequest(cluster, ops, KEYS));
  cluster.wait(random.pick([0, 1, 300, 1700]));
  if (random.chance(0.03)) await cluster.restore(directory);
  else if (random.chance(0.05)) await cluster.history.takeBase(directory);
  if (random.chance(0.15)) importItems(cluster);
  if (random.chance(0.3)) cluster.send(bySomeone(lockRequest(cluster)));
  if (random.chance(0.3)) cluster.send(bySomeone(renewalOf(cluster, random.pick(TRANSACTION_KEYS))));
  cluster.send(request(), ...Array.from({ length: random.below(3) }, request));
}

export async function randomActivity(cluster: ObservedCluster, directory: string): Promise<void> {
  const { random } = cluster;
  for (let rounds = 3 + random.below(12); rounds > 0; rounds--) {
    await randomRound(cluster, directory);
    if (random.chance(0.2)) await cluster.undo(randomSelection(cluster), { force: random.chance(0.3) });
  }
}

export function randomPrefix(random: Random): string {
  return random.pick(['a:', 'b:', 'b:1']);
}

export function randomSelection({ random, steps }: ObservedCluster): Selection {
  // Steps that change several keys are the hard cases, so they are selected more often.
  const ids = steps.flatMap(({ id, before, after }) => Array<string>(changedKeys(before, after).length ** 2).fill(id));
  const prefix = random.chance(0.4) ? randomPrefix(random) : undefined;
  if (ids.length === 0) return { prefix };
  if (random.chance(0.4)) return { prefix, ids: [random.pick(ids), random.pick(ids)] };
  const [sinceMs, untilMs] = [random.pick(steps).timeMs, random.pick(steps).timeMs].sort();
  const user = random.pick([undefined, undefined, 'deploy', 'shöp']);
  return { prefix, user, sinceMs, untilMs: random.chance(0.6) ? untilMs : undefined };
}

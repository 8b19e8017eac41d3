import { previewValue, RaftkvError } from '../base/errors.ts';
import type { Sender } from '../client/nodes/failover.ts';
import { base64Key } from '../memcached/encoding.ts';
import type { SpillFile } from './spill-file.ts';
import {
  commandCount,
  type Group,
  metaCommand,
  needsBase64,
  TransactionSize,
  transactionCommands,
  type Write,
} from './writes.ts';

/** Performs the writes of an undo on a running cluster, packing as many groups as fit into each transaction. */

export interface ApplyJob {
  readonly sender: Pick<Sender, 'send'>;
  readonly values: SpillFile;
  readonly itemBytesMax: number;
  /** Stops the undo once the transactions in flight have finished. */
  readonly signal: AbortSignal;
  /** Called for every group that was written, or left alone because one of its keys has changed since the plan. */
  readonly onOutcome: (group: Group, outcome: 'restored' | 'changed') => void;
}

/** Enough to encode one transaction while another commits, and few enough to leave capacity for other clients. */
const TRANSACTIONS_IN_FLIGHT = 2;
const CONDITION_FAILED = ['NOT_STORED', 'EXISTS', 'NOT_FOUND'];
const META_CONDITION_FAILED = ['NS', 'EX', 'NF'];
const COMMIT_END = /^(NOT_)?COMMITTED/;

/** @throws RaftkvError as `Sender.send`, once the other transactions in flight have finished */
export async function applyUndo(groups: readonly Group[], job: ApplyJob): Promise<void> {
  const batches = packBatches(groups, job.itemBytesMax);
  // A worker that leaves the loop closes the shared generator, which also stops the others.
  const work = async () => {
    for (const batch of batches) {
      if (job.signal.aborted) return;
      if (batch[0]?.some(needsBase64)) await allFinished(batch.map((group) => writeSeparately(group, job)));
      else await writeAtomically(batch, job);
    }
  };
  await allFinished(Array.from({ length: TRANSACTIONS_IN_FLIGHT }, work));
}

/** Whether `applyUndo` needs at most one write to the cluster for these groups. */
export function isAtomic(groups: readonly Group[], itemBytesMax: number): boolean {
  const size = new TransactionSize(itemBytesMax);
  return groups.length <= 1 || groups.every((group) => size.add(group) && !group.some(needsBase64));
}

/** Yields batches that fit into a transaction. Keys that need base64 come last, in batches of their own. */
function* packBatches(groups: readonly Group[], itemBytesMax: number): Generator<Group[]> {
  for (const isBase64 of [false, true]) {
    let batch: Group[] = [];
    let size = new TransactionSize(itemBytesMax);
    for (const group of groups) {
      if (group.some(needsBase64) !== isBase64) continue;
      if (!size.add(group)) {
        yield batch;
        batch = [];
        size = new TransactionSize(itemBytesMax);
        size.add(group);
      }
      batch.push(group);
    }
    if (batch.length > 0) yield batch;
  }
}

async function writeAtomically(batch: readonly Group[], job: ApplyJob): Promise<void> {
  let groups = batch;
  while (groups.length > 0 && !job.signal.aborted) {
    const rejected = await commit(groups, job);
    if (rejected === null) {
      for (const group of groups) job.onOutcome(group, 'restored');
      return;
    }
    // A node reports only the first failed condition. Look up the other keys, rather than fail once for each.
    const isCurrent = await Promise.all(
      groups.map(async (group) => group !== rejected && (await Promise.all(group.map(holdsOn(job)))).every(Boolean)),
    );
    for (const [i, group] of groups.entries()) if (!isCurrent[i]) job.onOutcome(group, 'changed');
    groups = groups.filter((_, i) => isCurrent[i]);
  }
}

/** Sends the groups as one transaction. Returns the group whose condition failed, or null if it committed. */
async function commit(groups: readonly Group[], { sender, values }: ApplyJob): Promise<Group | null> {
  const body = `begin\r\n${groups.flatMap((group) => group.map((write) => transactionCommands(write, values))).join('')}`;
  const request = Buffer.from(`${body}commit\r\n`, 'latin1');
  // No key is in two requests at once, so the sender has no order to preserve.
  const { line } = await sender.send([], request, 'once', { lastLine: COMMIT_END, numberAt: body.length });
  if (line.startsWith('COMMITTED')) return null;
  const [, position = '0', reason = line] = /^NOT_COMMITTED (\d+) (.*)$/.exec(line) ?? [];
  if (!CONDITION_FAILED.includes(reason)) throw refusedError(reason);
  let commands = 0;
  for (const group of groups) {
    for (const { action } of group) commands += commandCount(action);
    if (commands >= Number(position)) return group;
  }
  throw refusedError(line);
}

/** Returns a check of a write's condition. It uses `me`, because `mg` could win the right to recache. */
function holdsOn({ sender }: ApplyJob): (write: Write) => Promise<boolean> {
  return async ({ key, cas }) => {
    const { line } = await sender.send([], Buffer.from(`me ${base64Key(key)} b\r\n`), 'read');
    return cas === null ? line === 'EN' : line.includes(` cas=${cas} `);
  };
}

/** @param group has a single write, because the plan skips larger groups with such keys */
async function writeSeparately(group: Group, { sender, values, onOutcome }: ApplyJob): Promise<void> {
  for (const write of group) {
    const { line } = await sender.send([], Buffer.from(metaCommand(write, values), 'latin1'), 'once');
    if (line !== 'HD' && !META_CONDITION_FAILED.includes(line)) throw refusedError(line);
    onOutcome(group, line === 'HD' ? 'restored' : 'changed');
  }
}

/** Like `Promise.all`, but waits for every promise even if one rejects, so that no outcome goes uncounted. */
async function allFinished(promises: readonly Promise<void>[]): Promise<void> {
  for (const result of await Promise.allSettled(promises)) if (result.status === 'rejected') throw result.reason;
}

function refusedError(reason: string): RaftkvError {
  if (!reason.includes('out of memory'))
    return new RaftkvError('REQUEST_REFUSED', `the cluster rejected a write: ${previewValue(reason)}`);
  const remedy = 'Raise limits.storeBytesMax on all nodes, or remove items. Then run the command again.';
  return new RaftkvError('REQUEST_REFUSED', 'the store is full (limits.storeBytesMax)', remedy);
}

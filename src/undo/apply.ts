import { settleAll } from '../base/abort.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { TemporaryFile } from '../base/temporary-files.ts';
import { parseMetaFlags } from '../client/items.ts';
import type { Sender } from '../client/nodes/failover.ts';
import { reasonOfReply } from '../client/nodes/outcomes.ts';
import { base64Key } from '../memcached/encoding.ts';
import { layOut, packBatches } from './batches.ts';
import { exptimeOf, type Group, keepsTtl, metaCommand, needsBase64, transactionCommand, type Write } from './writes.ts';

/** Performs the writes of an undo on a running cluster, packing as many groups as fit into each transaction. */

export interface ApplyJob {
  readonly sender: Pick<Sender, 'send'>;
  readonly values: TemporaryFile;
  readonly itemBytesMax: number;
  /** Stops the undo once the transactions in flight have finished. */
  readonly signal: AbortSignal;
  /** Called for every group that was written, or left alone because one of its keys has changed since the plan. */
  readonly onOutcome: (group: Group, outcome: 'restored' | 'changed') => void;
}

/** Enough to encode one transaction while another commits, and few enough to leave capacity for other clients. */
const TRANSACTIONS_IN_FLIGHT = 2;
/** Each round without progress halves the batches. This bounds the rejected writes of an undo that cannot fit. */
const STALLED_ROUNDS_MAX = 6;
const CONDITION_FAILED = ['NOT_STORED', 'EXISTS', 'NOT_FOUND'];
const META_CONDITION_FAILED = ['NS', 'EX', 'NF'];
const COMMIT_END = /^(NOT_)?COMMITTED/;
const LIST_END = /^EN/;

/** @throws RaftkvError as `Sender.send`, once the other transactions in flight have finished */
export async function applyUndo(groups: readonly Group[], job: ApplyJob): Promise<void> {
  if (isAtomic(groups, job.itemBytesMax)) return writeGroups(groups, job);
  const grows = (group: Group) => group.some(({ growthBytes }) => growthBytes > 0);
  const frees = (group: Group) => group.some(({ growthBytes }) => growthBytes < 0);
  const freeing = groups.filter((group) => !grows(group));
  const moving = groups.filter((group) => grows(group) && frees(group));
  const growing = groups.filter((group) => grows(group) && !frees(group));
  // The first phase always fits, and the last one does if the result fits.
  await writeGroups(freeing, job);
  await writeMoves(moving, job);
  await writeGroups(growing, job);
}

/**
 * Writes groups that both free and take space, possibly under different quotas, so that one may fit only after or
 * together with another. Each batch is an even sample of the remaining groups, which fits about as well as all of them.
 * A batch that does not fit is left for the next round.
 */
async function writeMoves(groups: readonly Group[], job: ApplyJob): Promise<void> {
  const remaining = new Set(groups);
  const onOutcome: ApplyJob['onOutcome'] = (group, outcome) => {
    remaining.delete(group);
    job.onOutcome(group, outcome);
  };
  const postpone = (error: unknown) => {
    if (!(error instanceof RaftkvError && (error.code === 'QUOTA_EXCEEDED' || error.reason === 'STORE_FULL')))
      throw error;
  };
  for (let stalledRounds = 0; stalledRounds < STALLED_ROUNDS_MAX; ) {
    const round = [...remaining];
    const batchCount = [...packBatches(round, job.itemBytesMax)].length;
    if (batchCount <= 1) break;
    const batches = packSamples(round, batchCount * 2 ** stalledRounds, job.itemBytesMax);
    await writeBatches(batches, { ...job, onOutcome }, postpone);
    stalledRounds = remaining.size < round.length ? 0 : stalledRounds + 1;
  }
  await writeGroups([...remaining], job);
}

/** Distributes the groups round-robin over `count` samples, and yields the batches of each. */
function* packSamples(groups: readonly Group[], count: number, itemBytesMax: number): Generator<Group[]> {
  const samples = groups.slice(0, count).map((): Group[] => []);
  for (const [i, group] of groups.entries()) samples[i % count]?.push(group);
  for (const sample of samples) yield* packBatches(sample, itemBytesMax);
}

function writeGroups(groups: readonly Group[], job: ApplyJob): Promise<void> {
  return writeBatches(packBatches(groups, job.itemBytesMax), job);
}

/** @param onError called if a transaction fails; the remaining batches are written unless it throws */
async function writeBatches(
  batches: Generator<Group[]>,
  job: ApplyJob,
  onError?: (error: unknown) => void,
): Promise<void> {
  // A worker that leaves the loop closes the shared generator, which also stops the others.
  const work = async () => {
    for (const batch of batches) {
      if (job.signal.aborted) return;
      // No condition detects a touch, so look for one as late as possible.
      const current = await dropChanged(batch, (write) => write.cas !== null && !keepsTtl(write), job);
      if (current[0]?.some(needsBase64)) await settleAll(current.map((group) => writeSeparately(group, job)));
      else await writeAtomically(current, job).catch(onError);
    }
  };
  await settleAll(Array.from({ length: TRANSACTIONS_IN_FLIGHT }, work));
}

/** Whether `applyUndo` needs at most one write to the cluster for these groups. */
export function isAtomic(groups: readonly Group[], itemBytesMax: number): boolean {
  const [first = []] = packBatches(groups, itemBytesMax);
  return groups.length <= 1 || (first.length === groups.length && !first[0]?.some(needsBase64));
}

async function writeAtomically(batch: readonly Group[], job: ApplyJob): Promise<void> {
  let groups = batch;
  while (groups.length > 0 && !job.signal.aborted) {
    const rejected = await commit(groups, job);
    if (rejected === null) {
      for (const group of groups) job.onOutcome(group, 'restored');
      return;
    }
    job.onOutcome(rejected, 'changed');
    const others = groups.filter((group) => group !== rejected);
    // A node reports only the first failed condition. Look up the other keys, rather than fail once for each.
    groups = await dropChanged(others, () => true, job);
  }
}

/** Sends the groups as one transaction. Returns the group whose condition failed, or null if it committed. */
async function commit(groups: readonly Group[], { sender, values }: ApplyJob): Promise<Group | null> {
  const writes = layOut(groups);
  const body = `begin\r\n${writes.map((write) => transactionCommand(write, values)).join('')}`;
  const request = Buffer.from(`${body}commit\r\n`, 'latin1');
  // No key is in two requests at once, so the sender has no order to preserve.
  const { line } = await sender.send([], request, 'once', { lastLine: COMMIT_END, numberAt: body.length });
  if (line.startsWith('COMMITTED')) return null;
  const [, position = '0', reason = line] = /^NOT_COMMITTED (\d+) (.*)$/.exec(line) ?? [];
  if (!CONDITION_FAILED.includes(reason)) throw refusedError(reason);
  const rejectedKey = writes[Number(position) - 1]?.key;
  const rejected = groups.find((group) => group.some(({ key }) => key === rejectedKey));
  if (rejected === undefined) throw refusedError(line);
  return rejected;
}

/** Looks up the writes that `needsLookup` accepts. Reports the groups that have changed, and returns the others. */
async function dropChanged(
  groups: readonly Group[],
  needsLookup: (write: Write) => boolean,
  job: ApplyJob,
): Promise<Group[]> {
  const changed = new Set<Group>();
  const lookups = groups.flatMap((group) =>
    group.filter(needsLookup).map(async (write) => {
      if (!(await isAsPlanned(write, job))) changed.add(group);
    }),
  );
  await settleAll(lookups);
  for (const group of changed) job.onOutcome(group, 'changed');
  return groups.filter((group) => !changed.has(group));
}

/** Avoids `mg`, which could win the right to recache. `me` is cheaper than `list`, but has no exact expiration time. */
async function isAsPlanned(write: Write, { sender }: ApplyJob): Promise<boolean> {
  const { cas, exptime } = write;
  const key = base64Key(write.key);
  if (exptime === 0 || keepsTtl(write)) {
    const { line } = await sender.send([], Buffer.from(`me ${key} b\r\n`), 'read');
    if (cas === null) return line === 'EN';
    return line.includes(` cas=${cas} `) && (keepsTtl(write) || line.includes(' exp=-1 '));
  }
  const { before } = await sender.send([], Buffer.from(`list ${key} o b e\r\n`), 'read', { lastLine: LIST_END });
  const found = parseMetaFlags(before?.[0]?.line ?? '');
  return found.get('c') === `${cas}` && exptimeOf(Number(found.get('e'))) === exptime;
}

/** @param group has a single write, because the plan skips larger groups with such keys */
async function writeSeparately(group: Group, { sender, values, onOutcome }: ApplyJob): Promise<void> {
  for (const write of group) {
    const { line } = await sender.send([], Buffer.from(metaCommand(write, values), 'latin1'), 'once');
    if (line !== 'HD' && !META_CONDITION_FAILED.includes(line)) throw refusedError(line);
    onOutcome(group, line === 'HD' ? 'restored' : 'changed');
  }
}

function refusedError(reason: string): RaftkvError {
  const message = `the cluster rejected a write: ${previewValue(reason)}`;
  return new RaftkvError('REQUEST_REFUSED', message, '', undefined, reasonOfReply(reason));
}

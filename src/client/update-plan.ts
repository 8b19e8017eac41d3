/** Runs the functions of a round, and decides which requests to send for it. */
import type { Item } from './api.ts';
import { buildReplacementWrite } from './items.ts';
import { predict, predictedItem } from './prediction.ts';
import type { QueuedCall } from './queued-call.ts';
import type { RoundKind } from './round-limits.ts';
import { isRefusedLikewise, type Refusal, UpdateBatch } from './update-batch.ts';

export type Items = Map<string, Item | null>;

export interface Plan {
  readonly steps: readonly (UpdateBatch | QueuedCall)[];
  /** Whether a batch follows another step on its key, and so rests on a prediction. */
  readonly isPipeline: boolean;
  /** The approximate size of the requests, except for the last. */
  readonly bytes: number;
  readonly wasCut: boolean;
}

/** About the size of a guarded write without its value. */
const BATCH_OVERHEAD_BYTES = 150;

/**
 * Groups the updates into batches, until `isExhaustedBy` ends the plan. Without `mayPipeline`, only a key's first step
 * can be a batch.
 */
export function planRound(
  round: readonly QueuedCall[],
  items: Items,
  mayPipeline: boolean,
  isExhaustedBy: (updates: number, bytes: number, kind: RoundKind) => boolean,
): Plan {
  const steps: Plan['steps'][number][] = [];
  /** The batch that a key's next call may join; null after any other step. */
  const openBatches = new Map<string, UpdateBatch | null>();
  const refusals = new Map<string, Refusal>();
  let isPipeline = false;
  let bytes = 0;
  let updates = 0;
  const addStep = (step: Plan['steps'][number]) => {
    bytes += sizeOf(steps.at(-1));
    steps.push(step);
  };
  for (const call of round) {
    const { work, keys } = call;
    const [key = ''] = keys;
    let batch = openBatches.get(key);
    if (call.isSettled || work.kind === 'placeholder') continue;
    if (work.kind === 'request') {
      if (batch?.addRead(call, work)) continue;
      for (const each of keys) openBatches.set(each, null);
      if (mayPipeline && work.effect === 'once') predictUnlessRefused(work.bytes, key, items, refusals.get(key));
      if (mayPipeline) addStep(call);
      continue;
    }
    const kind = isPipeline || batch === null ? 'pipeline' : 'sharedWrite';
    if (updates > 0 && isExhaustedBy(updates, bytes, kind)) return { steps, isPipeline, bytes, wasCut: true };
    updates++;
    if (work.refusal) refusals.set(key, work.refusal);
    if (!batch || !(work.mayShareWrite || batch.write === undefined) || !batch.addUpdate(call, work)) {
      const followsStep = openBatches.has(key);
      openBatches.set(key, null);
      if (followsStep && !mayPipeline) continue;
      isPipeline ||= followsStep;
      batch = new UpdateBatch(key, items.get(key) ?? null);
      batch.addUpdate(call, work);
      addStep(batch);
    }
    // Calls that write nothing cannot be the cause of a refusal, so they need no batch of their own.
    openBatches.set(key, work.mayShareWrite || batch.write === undefined ? batch : null);
    if (batch.write !== undefined) items.set(key, batch.write && predictedItem(batch.write.value, batch.write.flags));
  }
  return { steps, isPipeline, bytes, wasCut: false };
}

/** At a full quota, the writes between updates are refused too, and each wrong prediction would cost a round. */
function predictUnlessRefused(request: Buffer, key: string, items: Items, refusal: Refusal | undefined): void {
  const before = items.get(key) ?? null;
  predict(request, items);
  const after = items.get(key);
  if (refusal === undefined || !after) return;
  const write = buildReplacementWrite(before, after.value, {});
  if (isRefusedLikewise(write, before?.value ?? null, refusal)) items.set(key, before);
}

function sizeOf(step: Plan['steps'][number] | undefined): number {
  if (step instanceof UpdateBatch) return BATCH_OVERHEAD_BYTES + (step.write?.value.length ?? 0);
  return step?.work.kind === 'request' ? step.work.bytes.length : 0;
}

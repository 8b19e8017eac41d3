import { describe, expect, it } from 'vitest';
import { PipelineSlots, RoundSize } from '../../src/client/round-limits.ts';

type Report = Parameters<RoundSize['record']>[0];

/** Makes the first budget 200 ms. */
const TIMEOUT_MS = 12_800;
const WIN: Report = { hasLost: false, wasCut: false, isPipeline: true, settledUpdates: 1, baseMs: 40, msPerByte: 0 };
const FULL_WIN = { ...WIN, wasCut: true };
const LOSS = { ...WIN, hasLost: true, settledUpdates: 0 };
const WITHDRAWN = { ...FULL_WIN, settledUpdates: 0 };

const losses = (count: number) => Array.from({ length: count }, () => LOSS);
const lossAfter = (settledUpdates: number) => ({ ...LOSS, settledUpdates });
const winOf = (settledUpdates: number) => ({ ...WIN, settledUpdates });

function sizeAfter(reports: readonly Report[]): RoundSize {
  const size = new RoundSize(TIMEOUT_MS);
  for (const report of reports) size.record(report);
  return size;
}

describe('the time budget of a round', () => {
  it.each([
    ['starts as a share of the timeout', [], 200],
    ['keeps that minimum until a round loses', [{ ...FULL_WIN, baseMs: 1 }], 200],
    ['grows from the start with wins that use all of it', [FULL_WIN, FULL_WIN], 360],
    ['is half of three base times after a loss, whatever came before', [FULL_WIN, FULL_WIN, LOSS], 60],
    ['is a third after two losses', losses(2), 40],
    ['is never below a millisecond', losses(500), 1],
    ['follows the latest base time', [LOSS, { ...LOSS, baseMs: 80 }], 80],
    ['forgives at least one loss per win', [...losses(2), WIN], 60],
    ['forgives an eighth of many losses per win', [...losses(16), WIN], 8],
    ['recovers without the first minimum', [LOSS, FULL_WIN], 120],
    ['grows again after it has recovered', [LOSS, WIN, FULL_WIN, FULL_WIN], 360],
    ['does not grow while rounds need less', [LOSS, WIN, WIN], 120],
    ['ignores a round that another key has withdrawn', [LOSS, WITHDRAWN], 60],
  ])('%s', (_, reports, budgetMs) => expect(sizeAfter(reports).budgetMs('pipeline', 1)).toBeCloseTo(budgetMs));

  it('is divided among contended pipelines, from the shortest base time', () => {
    expect(sizeAfter([LOSS, { ...LOSS, baseMs: 80 }]).budgetMs('pipeline', 4)).toBeCloseTo(10);
  });

  it('is larger, and undivided, for updates that share a write', () => {
    expect(sizeAfter([LOSS]).budgetMs('sharedWrite', 4)).toBe(480);
  });

  it.each([
    ['at the rate of a lost pipeline', [{ ...LOSS, msPerByte: 2 }], 25],
    [
      'at that rate after a plain write has lost',
      [
        { ...LOSS, msPerByte: 2 },
        { ...LOSS, isPipeline: false },
      ],
      15,
    ],
    ['at half of that rate after a win', [{ ...LOSS, msPerByte: 2 }, WIN], 110],
  ])('counts bytes %s', (_, reports, bytesMax) => {
    const isExhaustedBy = (bytes: number) => sizeAfter(reports).isExhaustedBy(10, bytes, 'pipeline', 1);
    expect([bytesMax, bytesMax + 1].map(isExhaustedBy)).toEqual([false, true]);
  });
});

describe('the length of a round', () => {
  it.each([
    ['starts at its maximum', [], 256],
    ['is twice what succeeded in a halted pipeline', [lossAfter(3)], 6],
    ['is kept if the first write loses', [LOSS], 256],
    ['is kept if a plain write loses', [{ ...lossAfter(3), isPipeline: false }], 256],
    ['doubles with each win', [lossAfter(3), winOf(6), winOf(12)], 24],
    ['is kept after a short win', [lossAfter(3), winOf(1)], 6],
    ['never exceeds its maximum', [winOf(256)], 256],
  ])('%s', (_, reports, updatesMax) => expect(sizeAfter(reports).updatesMax).toBe(updatesMax));
});

describe('pipeline slots', () => {
  const MANY = 1_000;

  function takeAll(slots: PipelineSlots): number {
    let count = 0;
    for (; slots.hasFree && count < MANY; count++) slots.take();
    return count;
  }

  /** All pipelines start together, and end in this order. */
  function slotsAfter(pipelines: readonly string[]): PipelineSlots {
    const slots = new PipelineSlots();
    for (const _ of pipelines) slots.take();
    for (const state of pipelines) if (state !== 'in flight') slots.release(state === 'completed');
    return slots;
  }

  it.each([
    ['are unlimited until a halt', ['completed'], MANY],
    ['shrink to one after a halt', ['halted'], 1],
    ['count the pipelines in flight', ['halted', 'in flight'], 0],
    ['grow with each completed pipeline', ['halted', 'completed', 'completed'], 3],
    ['start over after another halt', ['halted', 'completed', 'halted'], 1],
  ])('%s', (_, pipelines, free) => expect(takeAll(slotsAfter(pipelines))).toBe(free));

  it('are unlimited again once halts are forgotten', () => {
    const slots = slotsAfter(['halted']);
    slots.forgetHalts();
    expect(takeAll(slots)).toBe(MANY);
  });
});

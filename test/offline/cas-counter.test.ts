import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { bootstrapCluster, buildDataDirectory } from '../../src/offline/bootstrap.ts';
import { chooseInitialCasCounter } from '../../src/offline/cas-counter.ts';
import { recoverState } from '../../src/offline/recovery.ts';
import { createVoterConfiguration } from '../../src/raft/state/configuration.ts';
import { applyTo, batchOf } from '../kv/harness.ts';
import { drain, load } from '../kv/snapshot-harness.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { seededRandom } from '../support/random.ts';
import { sampleOf } from '../support/sweep.ts';

const START_MS = Date.UTC(2026, 11, 1);
const DAY_MS = 24 * 3600 * 1000;
const POSITION = { index: 1, term: 1, currentTerm: 1 };

/** Where each release starts the counter in a restore or recovery. */
const RELEASED_RULES = {
  '0.1.0': (counter: number) => counter,
  '0.2.0': (counter: number, wallMs: number) => Math.max(counter + 2 ** 40, wallMs * 1024),
};
type Release = keyof typeof RELEASED_RULES;

type Step =
  | { readonly kind: 'write'; readonly count: number }
  /** Simulates `ms` of the highest write rate that the CAS ceiling allows for. */
  | { readonly kind: 'burst'; readonly ms: number }
  | { readonly kind: 'wait'; readonly ms: number }
  | { readonly kind: 'backup' }
  /** `from` picks any earlier backup. A recovery uses it as the state of a node that lags, or of a former cluster. */
  | { readonly kind: 'restore' | 'recover'; readonly from: number };

const duration = fc.oneof(fc.nat(3), fc.nat(60_000), fc.nat(30 * DAY_MS));
const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ kind: fc.constant('write'), count: fc.integer({ min: 1, max: 20 }) }),
  fc.record({ kind: fc.constantFrom('burst', 'wait'), ms: duration }),
  fc.record({ kind: fc.constant('backup') }),
  fc.record({ kind: fc.constant('restore'), from: fc.nat() }),
  fc.record({ kind: fc.constant('recover'), from: fc.nat() }),
);

/** A cluster that is replaced repeatedly, all of its backups, and the highest CAS value that it ever issued. */
class Lineage {
  #state = new StateMachine();
  readonly #backups = [drain(this.#state.beginSnapshot())];
  readonly #replace: Replace;
  #wallMs = START_MS;
  #sessionId = 0;
  #highestCas = 0;

  constructor(replace: Replace) {
    this.#replace = replace;
  }

  /** @param release the version that restores and recovers; defaults to the current one */
  async run(step: Step, release?: Release): Promise<void> {
    if (step.kind === 'write') {
      const values = this.#write(step.count);
      if (release === undefined) for (const cas of values) this.#expectRising(cas);
      this.#highestCas = Math.max(this.#highestCas, ...values);
    } else if (step.kind === 'burst') {
      this.#state.resetForNewCluster(this.#state.casCounter + step.ms * 1024);
      this.#highestCas = Math.max(this.#highestCas, this.#state.casCounter);
      this.#wallMs += step.ms;
    } else if (step.kind === 'wait') {
      this.#wallMs += step.ms;
    } else if (step.kind === 'backup') {
      this.#backups.push(drain(this.#state.beginSnapshot()));
    } else if ('from' in step) {
      const state = load(this.#backups[step.from % this.#backups.length] ?? []);
      if (release !== undefined) state.resetForNewCluster(RELEASED_RULES[release](state.casCounter, this.#wallMs));
      this.#state = release === undefined ? await this.#replace(step.kind, state, this.#wallMs) : state;
      await this.run({ kind: 'write', count: 1 }, release);
    }
  }

  #expectRising(cas: number): void {
    expect(cas).toBeGreaterThan(this.#highestCas);
    this.#highestCas = cas;
  }

  #write(count: number): number[] {
    const commands = Array.from({ length: count }, (_, i) => ({ op: Op.set, key: `k${i}`, value: 'x' }));
    const limits = { itemBytesMax: 1024, storeBytesMax: 1024 ** 2 };
    const fields = { ...limits, timeMs: ++this.#wallMs, proposer: 1, sessionId: ++this.#sessionId, sequence: 1 };
    return applyTo(this.#state, batchOf(commands, fields)).results.map(({ item }) => Number(item?.cas));
  }
}

/** Replaces a cluster, starting from `state`, and returns the state that the new cluster starts with. */
type Replace = (kind: 'restore' | 'recover', state: StateMachine, wallMs: number) => Promise<StateMachine>;

const replaceInMemory: Replace = async (_kind, state, wallMs) => {
  state.resetForNewCluster(chooseInitialCasCounter(state.casCounter, wallMs).casCounter);
  return state;
};

/** Does what the two commands do. Each data directory costs megabytes of writes, so this suits only a few sequences. */
const replaceOnDisk: Replace = async (kind, state, wallMs) => {
  const disk = new MemoryDisk();
  const clock = { ...systemClock, wallMs: () => wallMs };
  const node = { disk, clock, random: seededRandom(1), clusterName: 'shop', nodeId: 1, walSegmentBytes: 2 ** 25 };
  const before = { ...node, members: [], directory: '/before' };
  const after = { ...before, directory: '/after' };
  if (kind === 'recover')
    await buildDataDirectory(before, { ...POSITION, state }, createVoterConfiguration([1], [], 'a'.repeat(32)), 7);
  const beginning = kind === 'recover' ? await recoverState(before, disk, '/damaged') : { ...POSITION, state };
  expect((await bootstrapCluster(beginning, after)).warning).toBe('');
  return (await recoverState(after, disk, '/damaged')).state;
};

describe('CAS values', () => {
  it.each([
    ['in memory', replaceInMemory, 1000, 40],
    ['on disk', replaceOnDisk, 5, 8],
  ])(
    'never repeat or decrease in any sequence of backups, restores and recoveries, %s',
    { tags: 'long' },
    async (_, replace, runs, length) => {
      const byReleases = fc.array(fc.tuple(step, fc.constantFrom<Release>('0.1.0', '0.2.0')), { maxLength: 12 });
      const byThisVersion = fc.array(step, { minLength: length, maxLength: length });
      const property = fc.asyncProperty(byReleases, byThisVersion, async (past, steps) => {
        const lineage = new Lineage(replace);
        for (const [step, release] of past) await lineage.run(step, release);
        // The releases may have left the counter below earlier values. The first restore by this version corrects that.
        await lineage.run({ kind: 'restore', from: past.length });
        for (const step of steps) await lineage.run(step);
      });
      await fc.assert(property, { numRuns: sampleOf(runs) });
    },
  );

  it('start above those of 256 successive restores by version 0.2.0', () => {
    let counter = START_MS * 1024;
    for (let i = 0; i < 256; i++) counter = RELEASED_RULES['0.2.0'](counter, START_MS);
    expect(chooseInitialCasCounter(0, START_MS + 1).casCounter).toBeGreaterThan(counter);
  });

  it('stay above those of the restored cluster when the clock is slow, and the slow clock is reported', () => {
    const { casCounter } = chooseInitialCasCounter(0, START_MS);
    expect(chooseInitialCasCounter(casCounter, START_MS - 1)).toEqual({
      casCounter: casCounter + 2 ** 40,
      isAheadOfClock: true,
    });
  });

  it('are not derived from a clock that is beyond the year 2100', () => {
    expect(chooseInitialCasCounter(0, Date.UTC(2100, 0, 1)).casCounter).toBeLessThan(2 ** 52);
    expect(() => chooseInitialCasCounter(0, Date.UTC(2101, 0, 1))).toThrow(
      expect.objectContaining({ code: 'CLOCK_WRONG' }),
    );
  });
});

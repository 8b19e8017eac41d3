import { describe, expect, it } from 'vitest';
import { runSteps } from '../../../src/storage/lock/held-lock.ts';
import {
  acquire,
  LEASE_MS,
  type LockOperation,
  type LockStep,
  renew,
  TAKEOVER_WAIT_MS,
} from '../../../src/storage/lock/protocol.ts';
import { formatRecord, type LockRecord, type ProcessIdentity } from '../../../src/storage/lock/record.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { performOn } from './memory-files.ts';

/**
 * Tests every interleaving of a claim with the renewal of a holder that resumes at the same time. Either the renewal
 * fails, or the claimant sees it and waits until the lease has expired.
 */
const identity = (id: string): ProcessIdentity => ({ pid: 1, host: 'h', since: '', id, place: null, started: null });
const HELD: LockRecord = { state: 'held', beat: 7, holder: identity('holder') };
const DEAD = { kind: 'dead' } as const;
/** The claim creates, writes, lists and rereads; the renewal writes and lists. */
const CLAIM_OPERATIONS = 4;
const RENEWAL_OPERATIONS = 2;

function createFiles() {
  const files = new Map([['0000000001', formatRecord(HELD)]]);
  return (operation: LockOperation) => performOn(files, operation);
}

/** Runs a generator one operation at a time. */
function createRunner<T>(steps: Generator<LockStep, T, unknown>, perform: (operation: LockOperation) => unknown) {
  let next = steps.next();
  return {
    step: () => (next.done ? null : next.value),
    result: () => (next.done ? next.value : undefined),
    go() {
      if (next.done) return;
      const step = next.value;
      next = steps.next(step.kind === 'wait' ? undefined : perform(step));
    },
  };
}

/** Every choice of two positions for the renewal's operations in the interleaving. */
const ORDERS = Array.from({ length: CLAIM_OPERATIONS + RENEWAL_OPERATIONS }, (_, first) =>
  Array.from({ length: CLAIM_OPERATIONS + RENEWAL_OPERATIONS - first - 1 }, (_, i) => [first, first + 1 + i] as const),
).flat();

describe('a claim and a renewal', () => {
  it.each(ORDERS)('with the renewal at %i and %i of their operations', (write, list) => {
    const perform = createFiles();
    const { clock, advance } = createManualClock();
    const contender = { lockDirectory: 'LOCK', identity: identity('claimant'), clock, onWatch() {} };
    const claim = createRunner(acquire({ ...contender, stateOf: () => DEAD }), perform);
    const advanceClaim = () => {
      const step = claim.step();
      if (step?.kind === 'wait') advance(step.ms);
      claim.go();
    };
    while (claim.step()?.kind !== 'create') advanceClaim();
    const renewal = createRunner(renew(1, { ...HELD, beat: 8 }), perform);
    for (let at = 0; at < CLAIM_OPERATIONS + RENEWAL_OPERATIONS; at++) {
      (at === write || at === list ? renewal : claim).go();
    }
    const renewed = renewal.result();
    const waits = claim.step()?.kind === 'wait';
    expect(renewed).toBeTypeOf('boolean');
    if (renewed) expect(waits).toBe(true);

    const claimedMs = clock.monotonicMs();
    while (claim.step() !== null) advanceClaim();
    expect(claim.result()).toMatchObject({ generation: 2 });
    expect(clock.monotonicMs() - claimedMs).toBe(waits ? TAKEOVER_WAIT_MS : 0);
    expect(TAKEOVER_WAIT_MS).toBeGreaterThanOrEqual(2 * LEASE_MS);
  });
});

describe('a claim on a full disk', () => {
  const RELEASED = formatRecord({ ...HELD, state: 'released' });

  /** Acquires the lock on a disk that has space for `recordsMax` records. */
  function acquireOn(files: Map<string, string>, recordsMax: number, onFull = () => {}) {
    const disk = {
      async perform(operation: LockOperation) {
        const needsSpace = operation.kind === 'write' && files.get(operation.name) === '';
        if (!needsSpace || [...files.values()].filter(Boolean).length < recordsMax) return performOn(files, operation);
        onFull();
        throw new Error('ENOSPC');
      },
      performSync: () => {},
    };
    const { clock } = createManualClock();
    const contender = { lockDirectory: 'LOCK', identity: identity('claimant'), clock, stateOf: () => DEAD };
    return runSteps(acquire({ ...contender, onWatch() {} }), disk, () => Promise.reject(new Error('it waits')));
  }

  it('reuses the space of the previous record', async () => {
    expect(await acquireOn(new Map([['0000000001', RELEASED]]), 1)).toMatchObject({ generation: 2 });
  });

  it('fails if the previous holder may be running', async () => {
    const files = new Map([['0000000001', RELEASED]]);
    await expect(acquireOn(files, 1, () => files.set('0000000001', formatRecord(HELD)))).rejects.toThrow('ENOSPC');
    expect(files.get('0000000001')).toBe(formatRecord(HELD));
  });

  it('keeps its generation from being reused if there is still no space', async () => {
    const files = new Map([['0000000001', RELEASED]]);
    await expect(acquireOn(files, 0)).rejects.toThrow('ENOSPC');
    expect([...files.keys()]).toEqual(['0000000002']);
  });
});

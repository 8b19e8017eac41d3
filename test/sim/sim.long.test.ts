import { describe, expect, it } from 'vitest';
import type { Plan } from './plan.ts';
import type { RunResult } from './run-result.ts';
import { SCENARIO_KINDS } from './scenario-kinds.ts';
import { runChecked, runUntilInjected } from './seeds.ts';
import { SUSTAINED_FAULT_KINDS } from './sustained-fault-kinds.ts';

/**
 * Verifies that each kind of fault occurs and is survived, however rarely it is planned. `npm run sim` runs consecutive
 * seeds instead.
 */
describe('the simulator', () => {
  it('produces the same trace hash when a seed is rerun', async () => {
    for (const seed of [1, 5, 7]) {
      const [once, again] = [await runChecked(seed), await runChecked(seed)];
      expect(again.traceHash, `seed ${seed}`).toBe(once.traceHash);
      expect(again.events).toBe(once.events);
    }
  });

  it('verifies that sessions are protected from other users during faults', async () => {
    const has = ({ hasLogins, faults }: Plan) => hasLogins && faults.includes('kill');
    await runUntilInjected('kill', has, ({ counts }) => (counts['intrusionsRejected'] ?? 0) > 0);
  });

  it('verifies that nodes with old files honor no withdrawn access', async () => {
    const isProbed = ({ counts }: RunResult) => (counts['withdrawnRequests'] ?? 0) > 0;
    await runUntilInjected('returnStaleMinority', ({ changesAccess }) => changesAccess, isProbed);
  });

  it('verifies that a cluster survives slow nodes amid other faults', async () => {
    await runUntilInjected('slowNode', ({ faults, nodeIds }) => nodeIds.length > 1 && faults.includes('slowNode'));
  });

  it.each(SUSTAINED_FAULT_KINDS)(
    'verifies that the cluster keeps serving during the sustained fault %s',
    async (kind) => {
      await runUntilInjected(`sustained fault: ${kind}`, ({ sustainedFault }) => sustainedFault === kind);
    },
  );

  it.each(SCENARIO_KINDS)('verifies that a cluster survives the scenario %s', async (kind) => {
    await runUntilInjected(`scenario: ${kind}`, ({ scenario }) => scenario === kind);
  });

  it.each(['wipe', 'corruptDisk', 'restoreOldDisk'] as const)(
    'verifies that a cluster recovers from the fault %s',
    async (kind) => {
      const has = ({ sustainedFault, nodeIds, faults }: Plan) =>
        sustainedFault === null && nodeIds.length > 1 && faults.includes(kind);
      // A corrupt snapshot does not affect voting eligibility.
      await runUntilInjected(kind, has, ({ counts }) => (counts['recoveries'] ?? 0) > 0);
    },
  );

  it.each(['addMember', 'removeMember', 'replaceMember', 'promoteMember'] as const)(
    'verifies that %s completes',
    async (kind) => {
      const has = ({ sustainedFault, faults }: Plan) => sustainedFault === null && faults.includes(kind);
      const { counts } = await runUntilInjected(kind, has);
      expect(counts['configurations']).toBeGreaterThan(0);
    },
  );
});

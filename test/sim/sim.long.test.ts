import { describe, expect, it } from 'vitest';
import type { Plan } from './plan.ts';
import { SCENARIO_KINDS } from './scenario-kinds.ts';
import { runKept, runUntilHappened } from './seeds.ts';
import { SUSTAINED_FAULT_KINDS } from './sustained-fault-kinds.ts';

/** Each kind of fault takes place and is survived, however seldom plans have it. `npm run sim` runs seeds by number. */
describe('the simulator', () => {
  it('comes to the same trace hash when a seed is run again', async () => {
    for (const seed of [1, 5, 7]) {
      const [once, again] = [await runKept(seed), await runKept(seed)];
      expect(again.traceHash, `seed ${seed}`).toBe(once.traceHash);
      expect(again.events).toBe(once.events);
    }
  });

  it('sees sessions protected from other users after the cluster level has risen amid faults', async () => {
    const has = ({ authorsFromMs, faults }: Plan) => authorsFromMs > 0 && faults.includes('kill');
    await runUntilHappened('kill', has, ({ counts }) => (counts['intrusionsRejected'] ?? 0) > 0);
  });

  it.each(SUSTAINED_FAULT_KINDS)('sees the others serve while one node is %s', async (kind) => {
    await runUntilHappened(`sustained fault: ${kind}`, ({ sustainedFault }) => sustainedFault === kind);
  });

  it.each(SCENARIO_KINDS)('sees a cluster come through the scenario %s', async (kind) => {
    await runUntilHappened(`scenario: ${kind}`, ({ scenario }) => scenario === kind);
  });

  it.each(['wipe', 'rot', 'swapBack'] as const)('sees a cluster heal from the fault %s', async (kind) => {
    const has = ({ sustainedFault, nodeIds, faults }: Plan) =>
      sustainedFault === null && nodeIds.length > 1 && faults.includes(kind);
    // A damaged snapshot takes no rights away.
    await runUntilHappened(kind, has, ({ counts }) => (counts['recoveries'] ?? 0) > 0);
  });

  it.each(['addMember', 'removeMember', 'replaceMember', 'promoteMember'] as const)(
    'sees %s carried out',
    async (kind) => {
      const has = ({ sustainedFault, faults }: Plan) => sustainedFault === null && faults.includes(kind);
      const { counts } = await runUntilHappened(kind, has);
      expect(counts['configurations']).toBeGreaterThan(0);
    },
  );
});

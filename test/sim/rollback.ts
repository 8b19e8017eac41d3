import type { CoreView } from '../../src/raft/state/core-view.ts';
import { readClusterLevel } from '../../src/raft/state/entry.ts';
import { older } from './binaries.ts';
import { type ScenarioContext, wait } from './scenario-steps.ts';
import type { Upgrades } from './upgrades.ts';

/** The probability that only some of the followers roll back, so that the level entry may still be committed. */
const PARTIAL_ROLLBACK_SHARE = 0.3;

/**
 * Starts with all nodes on the newer version, and rolls followers back just as the leader appends the first entry of a
 * cluster level that the older version does not support. They reject the entry, so they must elect another leader,
 * which overwrites it. Returns whether the scenario got that far.
 */
export function rollBackDuringRaise(context: ScenarioContext, upgrades: Upgrades): boolean {
  const { world, plan, random, nodes } = context;
  if (nodes.length < 3 || older === null) return false;
  const known = older.highestSupportedLevel();
  const isRaising = ({ role, log }: CoreView) => {
    const last = log.cachedEntryAt(log.lastIndex);
    return role === 'leader' && last?.kind === 'level' && readClusterLevel(last) > known;
  };
  if (nodes.some(({ running }) => (running?.replica.status().level ?? 0) > known)) return false;
  const raising = () => nodes.find(({ running }) => running !== null && isRaising(running.replica.core));
  const delayTimeouts = plan.levelDelayMs / plan.timing.electionTimeoutMs;
  if (!wait(context, 20 + 2 * delayTimeouts, () => raising() !== undefined)) return false;
  const leader = raising();
  const share = random.chance(PARTIAL_ROLLBACK_SHARE) ? 0.5 : 1;
  for (const node of nodes) {
    if (node === leader || !random.chance(share)) continue;
    // Some nodes have the entry by then, and fail to start with the older version.
    const delayMs = random.pick([0, 0, random.skewed(0, 4 * plan.network.delayMs.max)]);
    world.after(delayMs, () => upgrades.restart(node, older));
  }
  wait(context, 1);
  return true;
}

import type { SimNode } from './node.ts';
import {
  fillerWrite,
  isolate,
  pickOtherNode,
  type ScenarioContext,
  send,
  startAndWait,
  wait,
  waitForReplies,
  writeUntil,
} from './scenario-steps.ts';
import { takesSnapshots } from './scenarios.ts';

/**
 * Puts back an earlier copy of a follower's disk, as the rollback of a virtual machine does. The leader must repair the
 * follower and report it, and is then killed.
 *
 * Raft cannot survive this fault at any time: the follower could help elect a node that lacks committed entries, or
 * vote twice in a term. So the disk is rolled back only under a leader that has committed all that the follower
 * acknowledged, and until the follower is repaired, it can reach only nodes that have been elected without it.
 *
 * @returns whether the disk was rolled back
 */
export function rollBackFollowerDisk(context: ScenarioContext): boolean {
  const { world, random, nodes, faults, directories, checks } = context;
  const first = faults.leader();
  if (nodes.length < 3 || first === null) return false;
  const hasStaleEntries = random.chance(0.5);
  const victim = hasStaleEntries ? first : pickOtherNode(context, first);
  if (!directories.mayLoseData(victim)) return false;
  if (hasStaleEntries && !deposeWithUncommittedEntry(context, victim)) return false;
  const copy = victim.disk.durable();
  const copiedIndex = victim.core?.log.lastIndex ?? 0;
  context.network.healAll();

  const leader = faults.leader();
  const core = leader?.core;
  const leading = core?.leading;
  if (leader === null || leader === victim || core == null || leading == null) return false;
  const matchIndex = () => leading.progress.get(victim.id)?.matchIndex ?? 0;
  if (!writeUntil(context, leader, () => matchIndex() > copiedIndex)) return false;
  victim.kill();
  const isSettled = () =>
    leading.progress.get(victim.id)?.isConnected === false && core.log.commitIndex >= matchIndex();
  if (!wait(context, 20, isSettled)) return false;
  const acknowledgedIndex = matchIndex();
  if (takesSnapshots(context) && random.chance(0.3))
    writeUntil(context, leader, () => core.log.snapshotIndex > copiedIndex);
  if (core.leading !== leading || victim.core?.term !== core.term) return false;

  isolate(context, victim);
  victim.rollBackDisk(copy);
  if (!startAndWait(context, victim)) world.fail('rollback repair', `node ${victim.id} does not start from its copy`);
  connectToLeader(context, victim);
  if (random.chance(0.5)) delayHandshakeUntilHeartbeat(context, leader, victim);
  waitForRepair(context, victim, acknowledgedIndex);
  // A new leader does not know what the follower acknowledged, and a compacted log may hide where the logs differ.
  const mustReport = core.leading === leading && core.log.snapshotIndex <= acknowledgedIndex;
  if (checks.rollbacksReported > 1 || (mustReport && checks.rollbacksReported === 0))
    world.fail('rollback report', `the rollback of node ${victim.id} was reported ${checks.rollbacksReported} times`);

  leader.kill();
  context.network.healAll();
  waitForReplies(context, send(context, victim, [fillerWrite()], false));
  return true;
}

/** Isolates the leader, lets it persist an entry that it cannot commit, and waits for its successor. */
function deposeWithUncommittedEntry(context: ScenarioContext, leader: SimNode): boolean {
  const log = leader.core?.log;
  if (log === undefined) return false;
  const { lastIndex } = log;
  isolate(context, leader);
  send(context, leader, [fillerWrite()], false);
  if (!wait(context, 5, () => log.persistedIndex > lastIndex)) return false;
  return wait(context, 20, () => ![leader, null].includes(context.faults.leader()));
}

function connectToLeader({ faults, network }: ScenarioContext, { id }: SimNode): void {
  const leader = faults.leader();
  if (leader === null) return;
  network.heal(id, leader.id);
  network.heal(leader.id, id);
}

/** Pauses the leader during the handshake, so that a heartbeat is due when it learns of the new connection. */
function delayHandshakeUntilHeartbeat(context: ScenarioContext, leader: SimNode, follower: SimNode): void {
  const { heartbeatIntervalMs, electionTimeoutMs } = context.plan.timing;
  if (!wait(context, 10, () => context.network.isConnecting(leader.id, follower.id))) return;
  leader.pause();
  wait(context, heartbeatIntervalMs / electionTimeoutMs);
  leader.resume();
}

function waitForRepair(context: ScenarioContext, follower: SimNode, acknowledgedIndex: number): void {
  const { world, plan, checks } = context;
  const isRepaired = () => {
    const log = follower.core?.log;
    return log !== undefined && Math.min(log.commitIndex, log.persistedIndex) >= acknowledgedIndex;
  };
  // The follower may receive the log one entry at a time, each read from one disk and written to another.
  const copyMs = checks.entriesCommitted * 2 * (plan.network.delayMs.max + plan.disk.latencyMs.max);
  const deadlineMs = world.nowMs + 60 * plan.timing.electionTimeoutMs + copyMs;
  while (world.violation === null && !wait(context, 1, isRepaired)) {
    connectToLeader(context, follower);
    if (world.nowMs > deadlineMs)
      world.fail(
        'rollback repair',
        `node ${follower.id} still lacks entry ${acknowledgedIndex}, which it acknowledged`,
      );
  }
}

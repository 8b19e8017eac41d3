import { mostAdvancedVoter } from './replication.ts';
import { type Core, isQuorum, type Leadership } from './state/core.ts';
import { startTransfer } from './transfer.ts';

/**
 * Who should lead: another node, if the disk of this one is full, stands still or is much slower, and a quorum of the
 * others does better. Then they commit what this disk lacks, so nothing needs it. Without such a quorum each write
 * would wait for this disk wherever leadership is, and so would the vote that another leader needs. These are the
 * reasons why
 *
 * - *leadership leaves a bad disk in bounded time.* While the disk stands still, the others get ahead. It has an
 *   election timeout, and as long as they had needed, to catch up; more if its last write took long, too. If it is only
 *   slow, more and more waits for it, and then it has ten election timeouts. If it is level between bursts of writes,
 *   the others are idle for most of each burst, which `slowTicks` counts.
 * - *leadership stays among equal disks.* If all slow down together, the others soon lack as much; and if they had done
 *   all there was to do just before, this deceives each node only once: who has left its disk gives it ten election
 *   timeouts from then on. And an equal disk is not idle for half of the time that this one needs for the same bytes.
 * - *leadership goes to no worse disk.* The successor has the most of the log, so all that is committed, which this
 *   disk lacks. If this disk is full, that of the successor has room.
 */
export interface Standing {
  /** This node's disk has no room for more log, and those of a quorum have, also that of the successor. */
  readonly isFull: boolean;
  /** How many entries this node's disk lacks, and how many a quorum lacks. */
  readonly lacks: number;
  readonly quorumLacks: number;
  /** For how long the disk has completed nothing, though entries wait for it. */
  readonly stillTicks: number;
  /** How long it took for what it completed last. */
  readonly stepTicks: number;
  /** For how long the others have been ahead without a break. */
  readonly behindTicks: number;
  /** Half of what may wait for the disk does. So a leader can leave before it must hold back writes. */
  readonly isCrowded: boolean;
  /** Rises with each tick at which the disk is crowded though a quorum has the whole log, and falls with each other. */
  readonly slowTicks: number;
  /** This node has handed over because of its disk before. */
  readonly hasLeft: boolean;
}

/** A disk may take so many times as long as the last time: large values take longer, and equal disks take turns. */
const SLOWER_STEPS_MAX = 3;
/** A disk that is slow, or was left before, may be behind for so many election timeouts. Bursts are shorter. */
const PATIENT_TIMEOUTS = 10;

export function shouldLeave(standing: Standing, electionTimeoutTicks: number): boolean {
  const { isFull, lacks, quorumLacks, stillTicks, stepTicks, behindTicks, isCrowded, slowTicks, hasLeft } = standing;
  if (isFull) return true;
  if (2 * quorumLacks >= lacks) return false;
  if (slowTicks > PATIENT_TIMEOUTS * electionTimeoutTicks) return true;
  const isStill = stillTicks > Math.max(electionTimeoutTicks, SLOWER_STEPS_MAX * stepTicks);
  if (behindTicks > PATIENT_TIMEOUTS * electionTimeoutTicks) return isStill || isCrowded;
  return isStill && !hasLeft && 2 * behindTicks > stillTicks + electionTimeoutTicks;
}

/** A tick on a leader: hands over if another node should lead. */
export function tickFitness(core: Core, leading: Leadership): void {
  const { log, now, options } = core;
  const { disk } = leading;
  if (log.persistedIndex > disk.persistedIndex) disk.stepTicks = now - disk.movedAt;
  if (log.persistedIndex === log.lastIndex || log.persistedIndex > disk.persistedIndex) disk.movedAt = now;
  disk.persistedIndex = log.persistedIndex;
  const to = mostAdvancedVoter(core, leading);
  const successor = leading.progress.get(to);
  const holdsUp = disk.movedAt < now && (successor?.readingBack === true || isWaitedFor(core, leading));
  if (!holdsUp && log.commitIndex <= log.persistedIndex) disk.levelAt = now;
  const isCrowded = 2 * log.unpersistedBytes >= options.flow.inflightBytesMax;
  disk.slowTicks = Math.max(0, disk.slowTicks + (isCrowded && log.commitIndex === log.lastIndex ? 1 : -1));
  if (leading.transfer !== null || successor?.hasAnsweredWithin(options.electionTimeoutTicks, now) !== true) return;
  const standing = {
    isFull: core.diskFull && !core.clusterFull && !successor.diskFull,
    lacks: log.lastIndex - log.persistedIndex,
    quorumLacks: holdsUp ? 0 : log.lastIndex - log.commitIndex,
    stillTicks: now - disk.movedAt,
    stepTicks: disk.stepTicks,
    behindTicks: now - disk.levelAt,
    isCrowded,
    slowTicks: disk.slowTicks,
    hasLeft: core.hasLeftDisk,
  };
  if (!shouldLeave(standing, options.electionTimeoutTicks)) return;
  disk.levelAt = now;
  disk.slowTicks = 0;
  startTransfer(core, to, holdsUp);
  if (leading.transfer === null || standing.isFull) return;
  core.hasLeftDisk = true;
  core.effects.leavesSlowDisk = to;
}

/**
 * Whether writes wait for voters that lack what only this disk could read back: with them, those who have the whole log
 * would be a quorum.
 */
function isWaitedFor(core: Core, { progress }: Leadership): boolean {
  return isQuorum(core, (id) => {
    const voter = progress.get(id);
    return voter?.readingBack === true || voter?.matchIndex === core.log.lastIndex;
  });
}

/**
 * Full disks. Every node says in its answers whether its disk is full. When no quorum has room, the leader says so in
 * its heartbeats: then writes could only wait, and every node refuses them.
 */
export function diskFullChanged(core: Core, full: boolean): void {
  core.diskFull = full;
  if (core.leading !== null) updateClusterFull(core, core.leading);
}

/** Recomputes what the leader's heartbeats say. */
export function updateClusterFull(core: Core, leading: Leadership): void {
  let someAreFull = core.diskFull;
  for (const progress of leading.progress.values()) if (progress.diskFull) someAreFull = true;
  core.clusterFull =
    someAreFull &&
    !isQuorum(core, (id) => {
      if (id === core.id) return !core.diskFull;
      const progress = leading.progress.get(id);
      return progress?.linked === true && progress.hasRights && !progress.diskFull;
    });
}

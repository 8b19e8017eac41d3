import { type Core, isQuorum, type Leadership } from './state/core.ts';

/**
 * Every node reports in its responses whether its disk is full. When no quorum has free space, the leader announces
 * that in its heartbeats, and every node rejects writes instead of letting them hang.
 */
export function handleDiskFull(core: Core, full: boolean): void {
  core.diskFull = full;
  if (core.leading !== null) updateClusterFull(core, core.leading);
}

/** Recomputes `clusterFull`, the flag in the leader's heartbeats that says no quorum has free disk space. */
export function updateClusterFull(core: Core, leading: Leadership): void {
  let isAnyFull = core.diskFull;
  for (const progress of leading.progress.values()) if (progress.diskFull) isAnyFull = true;
  core.clusterFull =
    isAnyFull &&
    !isQuorum(core, (id) => {
      if (id === core.id) return !core.diskFull;
      const progress = leading.progress.get(id);
      return progress?.isConnected === true && progress.canVote && !progress.diskFull;
    });
}

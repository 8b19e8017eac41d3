import { configuredDirectoryIdOf, updateEligibility } from './eligibility.ts';
import type { Core, Leadership } from './state/core.ts';
import { Progress } from './state/progress.ts';
import type { NodeId } from './state/types.ts';

/**
 * Maintains the leader's `Progress` objects: one for each other member of the committed configuration or any later one.
 * A member keeps its `Progress` until its removal is committed, so that it receives the entry that removes it.
 */

/** Updates voting eligibility and follower tracking. Call whenever the current or committed configuration changes. */
export function syncWithConfigurations(core: Core): void {
  updateEligibility(core);
  if (core.leading !== null) syncProgress(core, core.leading);
}

/** Adds, updates and deletes `Progress` objects so that they match the configurations. */
function syncProgress(core: Core, leading: Leadership): void {
  const ids = followersOf(core);
  for (const id of leading.progress.keys()) if (!ids.has(id)) leading.progress.delete(id);
  for (const id of ids) {
    const progress = leading.progress.get(id);
    if (progress === undefined) leading.progress.set(id, newProgress(core, id));
    else progress.configuredDirectoryId = configuredDirectoryIdOf(core, id);
  }
}

/** The ids of the nodes that the leader replicates to. */
export function followersOf(core: Core): Set<NodeId> {
  const ids = core.configurations.possibleMembers();
  ids.delete(core.id);
  return ids;
}

/** A new leader assumes that each follower's log is as long as its own, and probes backward from there (§3.5). */
export function newProgress(core: Core, id: NodeId): Progress {
  return new Progress(core.log.lastIndex + 1, core.options.flow, configuredDirectoryIdOf(core, id));
}

/**
 * Records the status that every follower response carries: liveness, directory id, eligibility and whether the disk is
 * full. Sends nothing, and returns undefined if the sender is not a follower.
 *
 * If the directory id or eligibility has changed, what the leader knew about the follower's log no longer applies. A
 * fresh `Progress` is returned in that case, and the caller must probe the follower.
 */
export function recordFollowerStatus(
  core: Core,
  leading: Leadership,
  from: NodeId,
  reply: { readonly directoryId: number; readonly cannotVote: boolean; readonly diskFull: boolean },
): Progress | undefined {
  let progress = leading.progress.get(from);
  if (progress === undefined) return undefined;
  if (progress.directoryId !== reply.directoryId || progress.cannotVote !== reply.cannotVote) {
    const { isConnected } = progress;
    progress = newProgress(core, from);
    progress.isConnected = isConnected;
    progress.directoryId = reply.directoryId;
    progress.cannotVote = reply.cannotVote;
    leading.progress.set(from, progress);
  }
  progress.lastResponseAt = core.now;
  progress.diskFull = reply.diskFull;
  return progress;
}

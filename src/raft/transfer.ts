import { startElection } from './election.ts';
import { mostAdvancedVoter, sendAppends } from './replication.ts';
import { mayCampaign } from './rights.ts';
import { type Core, type Leadership, send } from './state/core.ts';
import { NO_NODE, type NodeId, type TimeoutNow, type TransferReason } from './state/types.ts';

/**
 * Leadership transfer (§3.10): the leader stops accepting writes, brings one follower up to date and tells it to
 * campaign immediately. A deadline reopens writes whatever happens to the target. `TransferRequest` has the
 * meaning of the arguments.
 */
export function startTransfer(core: Core, to: NodeId, reason: TransferReason, force = false): void {
  const { leading } = core;
  if (leading === null || leading.transfer !== null) return;
  const target = to === NO_NODE ? mostAdvancedVoter(core, leading) : to;
  const progress = leading.progress.get(target);
  if (progress === undefined || !progress.hasRights || !progress.isConnected) return;
  if (!core.configurations.current.voters.includes(target)) return;
  // A target that was named must have room on its disk, if this node has: otherwise writes would stop that can go on.
  if (to !== NO_NODE && progress.diskFull && !core.diskFull) return;
  leading.transfer = { to: target, force, deadline: core.now + core.options.electionTimeoutTicks };
  core.effects.transferStarted = { to: target, reason };
  sendAppends(core, target, progress);
  continueTransfer(core);
}

/**
 * Tells the target to campaign once it holds the whole log, or all that it can get of it. With less it could lose,
 * because other followers hold more and refuse it their votes, and a term without a leader would stop the writes. It
 * does no harm to repeat the message.
 */
export function continueTransfer(core: Core): void {
  const transfer = core.leading?.transfer;
  if (transfer === null || transfer === undefined) return;
  const progress = core.leading?.progress.get(transfer.to);
  if (progress?.hasRights !== true) return;
  if (progress.matchIndex !== core.log.lastIndex && !transfer.force) return;
  send(core, { kind: 'timeoutNow', from: core.id, to: transfer.to, term: core.term });
}

/**
 * Gives a transfer up that takes too long. Otherwise one lost message would stop writes for ever (hashicorp/raft 696).
 */
export function tickTransfer(core: Core, leading: Leadership): void {
  if (leading.transfer !== null && core.now >= leading.transfer.deadline) leading.transfer = null;
}

/** The leader asks this node to campaign at once, without a pre-vote: the others still hear that leader. */
export function handleTimeoutNow(core: Core, message: TimeoutNow): void {
  if (core.role !== 'follower' || core.leader !== message.from || !mayCampaign(core)) return;
  startElection(core, true);
}

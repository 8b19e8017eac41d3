import { startElection } from './election.ts';
import { canCampaign } from './eligibility.ts';
import { mostAdvancedVoter, sendAppends } from './replication.ts';
import { type Core, type Leadership, send } from './state/core.ts';
import { NO_NODE, type NodeId, type TimeoutNow, type TransferReason } from './state/types.ts';

/**
 * Leadership transfer (§3.10): the leader stops accepting writes, brings one follower up to date, and tells it to
 * campaign immediately. Writes resume after a deadline, whatever happens to the target. See `TransferRequest` for the
 * arguments.
 */
export function startTransfer(core: Core, to: NodeId, reason: TransferReason, force = false): void {
  const { leading } = core;
  if (leading === null || leading.transfer !== null) return;
  const target = to === NO_NODE ? mostAdvancedVoter(core, leading) : to;
  const progress = leading.progress.get(target);
  if (progress === undefined || !progress.canVote || !progress.isConnected) return;
  if (!core.configurations.current.voters.includes(target)) return;
  // Do not move leadership to a requested target with a full disk while this node can still accept writes.
  if (to !== NO_NODE && progress.diskFull && !core.diskFull) return;
  leading.transfer = { to: target, force, deadline: core.now + core.options.electionTimeoutTicks };
  core.effects.transferStarted = { to: target, reason };
  sendAppends(core, target, progress);
  continueTransfer(core);
}

/**
 * Sends TimeoutNow once the target has the whole log, or immediately for a forced transfer. A target with a shorter log
 * could lose the election, and writes would stall until another leader is elected. Repeating the message is harmless.
 */
export function continueTransfer(core: Core): void {
  const transfer = core.leading?.transfer;
  if (transfer === null || transfer === undefined) return;
  const progress = core.leading?.progress.get(transfer.to);
  if (progress?.canVote !== true) return;
  if (progress.matchIndex !== core.log.lastIndex && !transfer.force) return;
  send(core, { kind: 'timeoutNow', from: core.id, to: transfer.to, term: core.term });
}

/** Aborts a transfer at its deadline. Otherwise one lost message would block writes forever (hashicorp/raft 696). */
export function tickTransfer(core: Core, leading: Leadership): void {
  if (leading.transfer !== null && core.now >= leading.transfer.deadline) leading.transfer = null;
}

/**
 * Campaigns immediately at the leader's request. Skips the pre-vote, which nodes with an active leader would reject.
 */
export function handleTimeoutNow(core: Core, message: TimeoutNow): void {
  if (core.role !== 'follower' || core.leader !== message.from || !canCampaign(core)) return;
  startElection(core, true);
}

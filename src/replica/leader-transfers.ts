// Connects the leader placement policy to the Raft core, and logs leadership transfers with their reasons.

import { RaftkvError } from '../base/errors.ts';
import { LeaderPlacement } from '../placement/leader-placement.ts';
import { SlowNodes } from '../placement/slow-nodes.ts';
import type { Effects, StartedTransfer, TransferReason } from '../raft/state/types.ts';
import { Component } from './component.ts';

const SLOW_DISK_ERROR = new RaftkvError(
  'DISK_SLOW',
  'the disk of this node is slower than that of another node',
  'If this recurs, check for other processes using the disk, and check its health.',
);

const TRANSFER_REASON_TEXTS: Record<TransferReason, string> = {
  slowDisk: SLOW_DISK_ERROR.message,
  fullDisk: 'the disk of this node is full',
  slowNode: 'that node reaches a majority much faster',
  writes: 'that node receives nearly all writes',
  shutdown: 'this node is shutting down',
  removed: 'this node is being removed from the voters',
  requested: 'an operator requested it',
};

/** A slow disk can seem healthy on a follower, so its node declines leadership for this long after giving it up. */
const DECLINE_LEADERSHIP_MS = 10 * 60_000;

/** Runs the leader placement rules on this node's core, and logs every leadership transfer, whatever started it. */
export class LeaderTransfers extends Component {
  readonly slowNodes = new SlowNodes();
  readonly placement = new LeaderPlacement(
    this.core,
    this.context.timing.tickMs,
    (request) => this.loop.step(request),
    this.slowNodes,
  );
  declinesLeadershipUntilMs = 0;

  afterStep({ transferStarted }: Effects): void {
    if (transferStarted !== null) this.#logTransfer(transferStarted);
    if (transferStarted?.reason === 'slowDisk' || transferStarted?.reason === 'shutdown')
      this.declinesLeadershipUntilMs = this.context.clock.monotonicMs() + DECLINE_LEADERSHIP_MS;
    this.placement.afterStep();
  }

  #logTransfer({ to, reason }: StartedTransfer): void {
    const { logger } = this.context;
    const message = `transferring leadership to node ${to}: ${TRANSFER_REASON_TEXTS[reason]}`;
    if (reason === 'slowDisk') {
      const { code, remedy } = SLOW_DISK_ERROR;
      logger.warn({ to, reason, waitingBytes: this.core.log.unpersistedBytes, code, remedy }, message);
    } else if (reason === 'slowNode') {
      logger.warn({ to, reason, slowness: this.slowNodes.describe(this.core.id) }, message);
    } else {
      logger.info({ to, reason }, message);
    }
  }
}

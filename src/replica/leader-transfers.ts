// Connects the leader placement policy to the Raft core, and logs leadership transfers with their reasons.

import { RaftkvError } from '../base/errors.ts';
import { LeaderPlacement } from '../placement/leader-placement.ts';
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
  writes: 'that node receives nearly all writes',
  shutdown: 'this node is shutting down',
  removed: 'this node is being removed from the voters',
  requested: 'an operator requested it',
};

/** Runs the leader placement rules on this node's core, and logs every leadership transfer, whatever started it. */
export class LeaderTransfers extends Component {
  readonly placement = new LeaderPlacement(this.core, this.context.timing.tickMs, (request) => this.loop.step(request));

  afterStep({ transferStarted }: Effects): void {
    if (transferStarted !== null) this.#logTransfer(transferStarted);
    this.placement.afterStep();
  }

  #logTransfer({ to, reason }: StartedTransfer): void {
    const { logger } = this.context;
    const message = `transferring leadership to node ${to}: ${TRANSFER_REASON_TEXTS[reason]}`;
    if (reason === 'slowDisk') {
      const { code, remedy } = SLOW_DISK_ERROR;
      logger.warn({ to, reason, waitingBytes: this.core.log.unpersistedBytes, code, remedy }, message);
    } else {
      logger.info({ to, reason }, message);
    }
  }
}

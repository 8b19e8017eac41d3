import { notDone, outcomeUnknown, STOPPING } from '../../http/replies.ts';
import { temporaryFailure } from '../../memcached/binary-packets.ts';
import {
  NOTHING,
  READ_OUT_OF_SERVICE,
  READ_STOPPED,
  READ_TIMED_OUT,
  WRITE_OUT_OF_SERVICE,
  WRITE_OVERTAKEN,
  WRITE_REFUSED_DISK_FULL,
  WRITE_STOPPED,
  WRITE_TIMED_OUT,
} from '../../memcached/replies.ts';
import { Command } from '../../memcached/request.ts';
import type { Failure } from '../../replica/failure.ts';
import { kindOf } from './requests.ts';
import type { Counters, Slot } from './slots.ts';

/** What each protocol says of a request that the cluster has not done, as far as this node knows. */

type Replies = Readonly<Record<Failure, Buffer>>;

export interface FailureReplies {
  readonly reads: Replies;
  readonly writes: Replies;
}

const READ_FAILURES: Replies = {
  outOfService: READ_OUT_OF_SERVICE,
  timeout: READ_TIMED_OUT,
  stopping: READ_STOPPED,
  overtaken: READ_STOPPED,
  diskFull: READ_STOPPED,
};

const WRITE_FAILURES: Replies = {
  outOfService: WRITE_OUT_OF_SERVICE,
  timeout: WRITE_TIMED_OUT,
  stopping: WRITE_STOPPED,
  overtaken: WRITE_OVERTAKEN,
  diskFull: WRITE_REFUSED_DISK_FULL,
};

export const TEXT_FAILURES: FailureReplies = { reads: READ_FAILURES, writes: WRITE_FAILURES };

/** The same sentences as in the text protocol. */
function asPackets(lines: Replies): Replies {
  const packets = Object.entries(lines).map(([failure, line]) => [failure, temporaryFailure(line)]);
  return Object.fromEntries(packets) as Replies;
}

export const BINARY_FAILURES: FailureReplies = { reads: asPackets(READ_FAILURES), writes: asPackets(WRITE_FAILURES) };

const DISK_FULL = notDone('the disks are full');

export const HTTP_FAILURES: FailureReplies = {
  reads: {
    timeout: notDone('no majority of the nodes has answered'),
    stopping: STOPPING,
    overtaken: notDone('the node was behind'),
    outOfService: notDone('the node is out of service'),
    diskFull: DISK_FULL,
  },
  writes: {
    timeout: outcomeUnknown('no majority of the nodes has answered'),
    stopping: outcomeUnknown('the node is stopping'),
    overtaken: outcomeUnknown('the node was behind'),
    outOfService: outcomeUnknown('the node is out of service'),
    diskFull: DISK_FULL,
  },
};

/** Counts a request that has failed, and makes it one whose whole reply is known. */
export function giveUp(slot: Slot, failure: Failure, replies: FailureReplies, counters: Counters): void {
  const { command, found } = slot;
  // An mg that went through the log may have taken a token. A `begin` only asks whether there are transactions.
  const isRead = command === Command.metaGet ? found === null : kindOf(command) === 'read' || command === Command.begin;
  counters[isRead ? 'failed_reads' : 'failed_writes'][failure]++;
  slot.command = Command.reply;
  slot.reply = slot.noreply ? NOTHING : replies[isRead ? 'reads' : 'writes'][failure];
}

import { notDone, outcomeUnknown, STOPPING } from '../../http/replies.ts';
import { AUTHENTICATION_ERROR, temporaryFailure } from '../../memcached/binary-packets.ts';
import { asksFor } from '../../memcached/items.ts';
import {
  FLUSH_NOT_ALLOWED,
  READ_OUT_OF_SERVICE,
  READ_STOPPED,
  READ_TIMED_OUT,
  WRITE_OUT_OF_SERVICE,
  WRITE_OVERTAKEN,
  WRITE_REFUSED_DISK_FULL,
  WRITE_STOPPED,
  WRITE_TIMED_OUT,
} from '../../memcached/replies.ts';
import type { Failure } from '../../replica/failure.ts';
import { Command, kindOf } from '../../requests/commands.ts';
import { NOTHING } from '../../requests/request.ts';
import type { Counters, Slot } from './slots.ts';

/** What each protocol says of a request that the cluster has not done, as far as this node knows. */

type Replies = Readonly<Record<Failure, Buffer>>;

export interface FailureReplies {
  readonly reads: Replies;
  readonly writes: Replies;
  /** The reply to `flush_all` while it is disabled. */
  readonly flushDisabled: Buffer;
}

const READ_FAILURES: Replies = {
  outOfService: READ_OUT_OF_SERVICE,
  timeout: READ_TIMED_OUT,
  stopping: READ_STOPPED,
  // Only a read that went through the log fails in these two ways. It gets the same reply as a write, because released
  // client libraries retry a read after this reply, but not after one that they do not know.
  overtaken: WRITE_OVERTAKEN,
  diskFull: WRITE_REFUSED_DISK_FULL,
};

const WRITE_FAILURES: Replies = {
  outOfService: WRITE_OUT_OF_SERVICE,
  timeout: WRITE_TIMED_OUT,
  stopping: WRITE_STOPPED,
  overtaken: WRITE_OVERTAKEN,
  diskFull: WRITE_REFUSED_DISK_FULL,
};

export const TEXT_FAILURES: FailureReplies = {
  reads: READ_FAILURES,
  writes: WRITE_FAILURES,
  flushDisabled: FLUSH_NOT_ALLOWED,
};

/** The same sentences as in the text protocol. */
function asPackets(lines: Replies): Replies {
  const packets = Object.entries(lines).map(([failure, line]) => [failure, temporaryFailure(line)]);
  return Object.fromEntries(packets) as Replies;
}

export const BINARY_FAILURES: FailureReplies = {
  reads: asPackets(READ_FAILURES),
  writes: asPackets(WRITE_FAILURES),
  flushDisabled: AUTHENTICATION_ERROR,
};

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
  // HTTP has no such request.
  flushDisabled: NOTHING,
};

/** Counts a request that has failed, and makes it one whose whole reply is known. */
export function giveUp(slot: Slot, failure: Failure, replies: FailureReplies, counters: Counters): void {
  const isRead = isReadOnly(slot);
  counters[isRead ? 'failed_reads' : 'failed_writes'][failure]++;
  slot.command = Command.reply;
  slot.reply = slot.noreply ? NOTHING : replies[isRead ? 'reads' : 'writes'][failure];
}

function isReadOnly({ command, found, metaFlags }: Slot): boolean {
  // Once in the log, an `mg` with N may create the item, and one with R may win the right to refresh it.
  if (command === Command.metaGet && found !== null) return !asksFor(metaFlags, 'N') && !asksFor(metaFlags, 'R');
  // `begin` only asks whether the cluster supports transactions.
  return kindOf(command) === 'read' || command === Command.begin;
}

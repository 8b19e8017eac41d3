/**
 * Tells the lock queues of each request that would take a key as a lock, so that clients that poll get their turns.
 * That is any request that creates its item only if there is none. A holder renews and releases the lock with others.
 */
import { CommandReader } from '../../kv/operations/command-reader.ts';
import { Op, opTraits } from '../../kv/operations/operations.ts';
import type { LockWaiters } from '../../replica/lock-waiters.ts';
import { commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { respectsQueue } from '../../requests/wait.ts';

export function reportAttempt(request: Request, input: Buffer, lockWaiters: LockWaiters): void {
  if (!lockWaiters.hasQueues) return;
  const { op, isMeta } = commandSpecOf(request.command);
  if (!(isMeta ? request.meta.mode === 'E' || request.meta.has('N') : op === Op.add || op === Op.boundedSum)) return;
  const key = request.key(input);
  // A newcomer that will queue needs no open turn. The attempt of a waiter in its turn is one that the leader expects.
  if (!respectsQueue(request) || lockWaiters.queueLength(key) > 0) lockWaiters.reportAttempt(key);
}

const command = new CommandReader();

export function reportAttemptsOfTransaction(encoded: Buffer, lockWaiters: LockWaiters): void {
  for (let at = 0; lockWaiters.hasQueues && at < encoded.length; ) {
    at = command.read(encoded, at);
    const { condition, growth } = opTraits(command.op);
    if (condition === 'missing' || growth === 'createsCounter' || (condition === 'casOrMissing' && command.cas() === 0))
      lockWaiters.reportAttempt(command.key(encoded));
  }
}

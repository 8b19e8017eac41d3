import { argumentOf, type TransactionRequest } from '../../requests/arguments.ts';
import { Command, commandSpecOf, type HandlerName } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { failingProposer, resultOfReplaced } from '../access/failed-condition.ts';
import { metaGetMustWrite, proposeMetaRead } from '../requests/meta-proposals.ts';
import { copyArguments, propose, proposeTransaction } from '../requests/proposals.ts';
import { type ConnectionReplyStatus, clusterTagOf, type ReplyContext } from '../requests/protocol.ts';
import type { Slot } from '../requests/slots.ts';
import type { ClientState } from './client-state.ts';
import { reportAttempt, reportAttemptsOfTransaction } from './lock-attempts.ts';
import { yieldsToWaiters } from './waiting-add.ts';

/**
 * What each command does once it is admitted. The command table names a command's handler, and the pipeline calls it:
 *
 *   start ─▶ wait for the replica and for earlier replies ─▶ finish or fail ─▶ the protocol writes the reply
 */

/** A reply that replaces the command's normal one and ends its handling; null to continue. */
type EarlyReply = ConnectionReplyStatus | null;

interface CommandHandler {
  /** Whether later requests wait for this one, because its outcome decides what they mean. */
  readonly isBarrier: boolean;
  /**
   * Passes the request to the replica, and copies into the slot whatever the reply needs.
   * @param input the buffer that the request's ranges refer to. It is reused after this call, and so is `request`.
   */
  start(slot: Slot, client: ClientState, request: Request, input: Buffer): EarlyReply;
  /**
   * Applies the result to the connection. It may propose a further operation, which the reply then waits for. It is
   * called again after that result, and whenever a partly written reply is resumed.
   */
  finish(slot: Slot, client: ClientState, context: ReplyContext): EarlyReply;
  /** Cleans up after the replica has failed the request. Returns `reads` if it is certain to have changed nothing. */
  fail(slot: Slot, client: ClientState): 'reads' | 'writes';
}

const NO_OP: CommandHandler = { isBarrier: false, start: () => null, finish: () => null, fail: () => 'reads' };
const READ: CommandHandler = { ...NO_OP, start: startRead };
const WRITE: CommandHandler = { ...NO_OP, start: startWrite, finish: finishWrite, fail: () => 'writes' };

const HANDLERS: Readonly<Record<HandlerName, CommandHandler>> = {
  none: NO_OP,
  read: READ,
  write: WRITE,
  metaGet: { ...READ, finish: finishMetaGet },
  // Once in the log, an `mg` with N may create the item, and one with R may win its recache token.
  refresh: { ...READ, start: startRefresh, finish: finishMetaGet, fail: failAsWriteIfProposed },
  reply: {
    ...NO_OP,
    start(slot, _client, request) {
      slot.reply = request.reply;
      return null;
    },
  },
  stats: {
    ...NO_OP,
    start(slot, _client, request) {
      slot.argument = request.argument;
      return null;
    },
  },
  notice: {
    ...NO_OP,
    start(_slot, client, request) {
      client.wantsShutdownNotice = true;
      const clusterNotice = request.argument?.kind === 'clusterNotices' ? client.requestClusterNotices() : null;
      return { kind: 'noticePromised', clusterTag: clusterTagOf(client.replica), clusterNotice };
    },
  },
  session: {
    isBarrier: true,
    start: (slot, { session }, request) => session.startSessionCommand(slot, argumentOf(request, 'session')),
    finish: (slot, { session }) => session.finishSessionCommand(slot),
    fail: failAsWriteIfProposed,
  },
  commit: {
    ...WRITE,
    start: (slot, client, request) => startTransaction(slot, client, request, client.transaction.commit()),
  },
  transact: {
    ...WRITE,
    start: (slot, client, request) => startTransaction(slot, client, request, argumentOf(request, 'transaction')),
  },
  watch: {
    ...NO_OP,
    start: (_slot, client, request) => (client.watch(argumentOf(request, 'watch').topics) ? null : 'tooManyWatchers'),
    finish(_slot, { stream }) {
      stream?.start();
      return 'ok';
    },
  },
  follow: {
    isBarrier: false,
    start(slot, client, request, input) {
      client.subscribe(argumentOf(request, 'listing'));
      return startRead(slot, client, request, input);
    },
    finish: finishFollow,
    fail(_slot, client) {
      if (client.sharedSubscriptions === null) client.cancelStream();
      return 'reads';
    },
  },
  unfollow: {
    ...NO_OP,
    start: startReadWithArgument,
    finish: (slot, { sharedSubscriptions }) =>
      sharedSubscriptions?.remove(argumentOf(slot, 'subscription').id) ? 'ok' : 'notFound',
  },
  sync: {
    ...NO_OP,
    start: startReadWithArgument,
    finish({ argument }, { stream }) {
      stream?.sync(argument?.kind === 'subscription' ? argument.id : null);
      return null;
    },
  },
};

/** Resolved once, because a lookup by number is cheaper than one by name. */
const HANDLERS_BY_COMMAND = Object.fromEntries(
  Object.values(Command).map((command) => [command, HANDLERS[commandSpecOf(command).handler]]),
) as Readonly<Record<Command, CommandHandler>>;

export function handlerOf(command: Command): CommandHandler {
  return HANDLERS_BY_COMMAND[command];
}

function startRead(slot: Slot, { pendingReads, replica }: ClientState, request: Request, input: Buffer): EarlyReply {
  copyArguments(slot, request, input);
  pendingReads.add(slot, replica);
  return null;
}

function startRefresh(slot: Slot, client: ClientState, request: Request, input: Buffer): EarlyReply {
  reportAttempt(request, input, client.replica.lockWaiters);
  return startRead(slot, client, request, input);
}

function startReadWithArgument(slot: Slot, client: ClientState, request: Request, input: Buffer): EarlyReply {
  slot.argument = request.argument;
  return startRead(slot, client, request, input);
}

function finishFollow(slot: Slot, client: ClientState): EarlyReply {
  const { stream, sharedSubscriptions } = client;
  const listing = argumentOf(slot, 'listing');
  stream?.start();
  if (sharedSubscriptions === null || listing.id === undefined) return null;
  // The grants may have changed while the request was waiting for its read confirmation.
  return client.denialOf(listing) ?? sharedSubscriptions.add(listing.id, listing);
}

/** Only the item that an `mg` finds tells whether it is a plain read. */
function finishMetaGet(slot: Slot, _client: ClientState, context: ReplyContext): EarlyReply {
  if (slot.execution === 'read' && metaGetMustWrite(slot, context)) proposeMetaRead(slot, context.replica);
  return null;
}

function failAsWriteIfProposed(slot: Slot): 'reads' | 'writes' {
  return slot.execution === 'proposed' ? 'writes' : 'reads';
}

function startWrite(slot: Slot, client: ClientState, request: Request, input: Buffer): EarlyReply {
  const { quotaCheck, replica } = client;
  const proposer = client.proposerFor(request);
  if (proposer === null) return 'noSession';
  const mustFail = yieldsToWaiters(request, input, replica) || quotaCheck.mustFail;
  if (!mustFail) reportAttempt(request, input, replica.lockWaiters);
  propose(slot, request, input, mustFail ? failingProposer(proposer) : proposer);
  // The retry of a numbered write gets the remembered result, which has no item, and its reply must be the same.
  if (request.number > 0) slot.found = null;
  return null;
}

function finishWrite(slot: Slot, { counters }: ClientState): EarlyReply {
  const { code, text, argument, detail } = slot;
  if (code === 'requestIdReused' || code === 'requestLate' || code === 'tooManyRequestIds') {
    counters.refused_request_ids[code]++;
    return code;
  }
  if (code === 'rejected') {
    // Records from below level 11 can have this cause, also in a backup.
    if (text === 'boundsUnavailable') return text;
    if (text !== '') return { kind: 'quotaExceeded', message: text };
    slot.code = 'notStored';
  }
  slot.code = resultOfReplaced(slot.code, slot.command, argument?.kind === 'meta' ? argument : undefined);
  if (detail?.kind === 'refusal' && argument?.kind === 'proposedTransaction')
    slot.detail = { ...detail, reason: resultOfReplaced(detail.reason, argument.commands[detail.position - 1]) };
  return null;
}

function startTransaction(
  slot: Slot,
  client: ClientState,
  request: Request,
  transaction: TransactionRequest,
): EarlyReply {
  slot.trace.noteTransaction(transaction.encoded);
  const proposer = client.proposerFor(request);
  if (proposer === null) return 'noSession';
  if (!transaction.respectsQueue) reportAttemptsOfTransaction(transaction.encoded, client.replica.lockWaiters);
  proposeTransaction(slot, transaction, proposer);
  return null;
}

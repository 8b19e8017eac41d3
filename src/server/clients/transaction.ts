import { CommandList, fitsTransaction } from '../../kv/operations/command-list.ts';
import { Op, opTraits } from '../../kv/operations/operations.ts';
import type { TransactionRequest } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { respectsQueue, waitOf } from '../../requests/wait.ts';
import { admit, type Client, isAdmitted } from '../access/admission.ts';
import { checkTransaction } from '../access/authorization.ts';
import type { User } from '../access/credentials.ts';
import { toFailingWrite } from '../access/failed-condition.ts';
import type { Grants } from '../access/grants.ts';
import { buildWriteCommand } from '../requests/proposals.ts';
import type { ConnectionReplyStatus } from '../requests/protocol.ts';
import type { PortServices } from './connection-host.ts';
import { yieldsToWaiters } from './waiting-add.ts';

/** Enough for a few small commands. */
const CAPACITY_BYTES_INITIAL = 256;
const NEEDS_TRANSACTION: ReadonlySet<Command> = new Set([
  Command.commit,
  Command.abort,
  Command.check,
  Command.guard,
  Command.sumUp,
  Command.sumDown,
]);

type TransactionHost = Pick<PortServices, 'denials' | 'flushGuard' | 'limits' | 'memory' | 'prefixes' | 'replica'>;

/**
 * The open transaction of one connection (docs/reference/memcached-protocol.md). Its commands get neither slots nor
 * replies: they are buffered until `commit` proposes them as one write. An invalid command is also reported only at
 * `commit`, because a client may send the whole transaction at once and expects a single reply.
 */
export class ConnectionTransaction {
  readonly #client: Client;
  readonly #host: TransactionHost;
  /** Null while no transaction is open. */
  #encoded: CommandList | null = null;
  #commands: Command[] = [];
  #respectsQueue = false;
  /** The error that `commit` will report; null while all commands are valid. */
  #commitError: ConnectionReplyStatus | null = null;

  constructor(client: Client, host: TransactionHost) {
    this.#client = client;
    this.#host = host;
  }

  get isOpen(): boolean {
    return this.#encoded !== null;
  }

  get heldBytes(): number {
    return this.#encoded?.bytes.length ?? 0;
  }

  /** The encoded size of the buffered commands. */
  get length(): number {
    return this.#encoded?.length ?? 0;
  }

  /**
   * Handles a request that the transaction can settle without the cluster. Returns its reply, or `queued` for a
   * buffered command. Returns null for any other request, which the caller must execute.
   */
  tryHandleLocally(parser: Request, input: Buffer): ConnectionReplyStatus | 'queued' | null {
    const { command } = parser;
    if (this.#encoded === null) {
      if (NEEDS_TRANSACTION.has(command)) return 'noTransaction';
      return command === Command.begin ? this.#begin() : null;
    }
    if (command === Command.commit) {
      if (this.#commitError === null) return null;
      const error = this.#commitError;
      this.discard();
      return error;
    }
    if (command === Command.abort) {
      this.discard();
      return 'ok';
    }
    // No `commit` can follow to report this error.
    if (command === Command.lastReply) {
      this.discard();
      return null;
    }
    if (this.#commitError === null) this.#bufferCommand(this.#encoded, parser, input);
    return 'queued';
  }

  /** Ends the transaction and returns its commands. */
  commit(): TransactionRequest {
    const transaction = this.toRequest();
    this.discard();
    return transaction;
  }

  /** Makes `commit` fail if new grants no longer allow one of the buffered commands. */
  reauthorize(user: User, grants: Grants): void {
    if (this.#encoded === null || this.#commitError !== null) return;
    const missing = checkTransaction(this.toRequest(), grants);
    const cause = missing && this.#host.denials.record(user, this.#client.remoteAddress, missing);
    if (cause !== null) this.#commitError = { kind: 'notCommitted', position: cause.position ?? 1, cause };
  }

  /** Discards the open transaction, if any. */
  discard(): void {
    if (this.#encoded === null) return;
    this.#host.memory.add(-this.heldBytes);
    this.#encoded = null;
    this.#commands = [];
    this.#respectsQueue = false;
    this.#commitError = null;
  }

  toRequest(): TransactionRequest {
    const encoded = this.#encoded?.bytes.subarray(0, this.length) ?? Buffer.alloc(0);
    return { kind: 'transaction', commands: this.#commands, encoded, respectsQueue: this.#respectsQueue };
  }

  #begin(): ConnectionReplyStatus {
    this.#encoded = new CommandList(0, CAPACITY_BYTES_INITIAL);
    this.#host.memory.add(this.heldBytes);
    return 'ok';
  }

  #bufferCommand(commands: CommandList, parser: Request, input: Buffer): void {
    const cause = transactionRejectionOf(parser) ?? this.#admitAndEncode(commands, parser, input);
    if (cause === null) this.#commands.push(parser.command);
    else this.#commitError = { kind: 'notCommitted', position: this.#commands.length + 1, cause };
  }

  #admitAndEncode(commands: CommandList, parser: Request, input: Buffer): ConnectionReplyStatus | null {
    const { limits, memory, prefixes } = this.#host;
    const verdict = admit(parser.command, parser, input, this.#client, this.#host);
    if (typeof verdict === 'object' && verdict.kind !== 'failed') return verdict;
    const op = isAdmitted(verdict) ? transactionOpOf(verdict) : null;
    if (op === null || waitOf(parser) !== null || (op === Op.guard && commands.count > 0)) return 'notInTransaction';
    const write = buildWriteCommand(op, parser, input);
    this.#respectsQueue ||= respectsQueue(parser);
    if (yieldsToWaiters(parser, input, this.#host.replica)) toFailingWrite(write);
    if (!fitsTransaction(commands, write, limits.itemBytesMax)) return 'transactionTooLarge';
    const heldBytes = this.heldBytes;
    commands.add(write);
    if (this.heldBytes > heldBytes) memory.add(this.heldBytes - heldBytes);
    if (prefixes.isCounting) prefixes.countWrite(parser, input);
    return null;
  }
}

/** Returns why a request cannot be part of a transaction, or null. */
function transactionRejectionOf({ command, reply, noreply, number }: Request): ConnectionReplyStatus | null {
  if (command === Command.setTooLarge) return 'tooLarge';
  if (command === Command.reply) return { kind: 'handledByParser', reply };
  return noreply || number > 0 || transactionOpOf(command) === null ? 'notInTransaction' : null;
}

/** Returns null if the command is not allowed in a transaction. */
function transactionOpOf(command: Command): Op | null {
  const { op, isMeta } = commandSpecOf(command);
  return op !== null && !isMeta && opTraits(op).isAllowedInTransaction ? op : null;
}

import { CommandList, fitsTransaction } from '../../kv/operations/command-list.ts';
import { Op, opTraits } from '../../kv/operations/operations.ts';
import {
  NO_TRANSACTION,
  NOT_IN_TRANSACTION,
  needsUpgrade,
  OBJECT_TOO_LARGE,
  OK,
  TRANSACTION_TOO_LARGE,
  TRANSACTIONS_NOT_READY,
} from '../../memcached/replies.ts';
import { Command, specOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { NOTHING } from '../../requests/request.ts';
import { admit, type Client } from '../access/admission.ts';
import { writeOf } from '../requests/requests.ts';
import type { Slot } from '../requests/slots.ts';
import { notCommitted } from '../requests/transaction-answers.ts';
import type { ConnectionHost } from './connection-host.ts';

/** Room for a few short commands. */
const ROOM_BYTES_INITIAL = 256;

type TransactionHost = Pick<ConnectionHost<unknown>, 'flushGuard' | 'limits' | 'memory' | 'prefixes' | 'replica'>;

/**
 * The transaction of the client of one connection (docs/protocol.md). Its commands have no replies and no slots: they
 * wait here for `commit`, which proposes all of them as one write. A command that can't be in a transaction is reported
 * there, too, because a client may send all lines at once and expects one answer.
 */
export class ConnectionTransaction {
  readonly #client: Client;
  readonly #host: TransactionHost;
  /** Null while no transaction is open. */
  #commands: CommandList | null = null;
  /** The `Command` of each, one character. */
  #names = '';
  /** The cluster has transactions. That never ends, so a `begin` is answered at once, also while the disks are full. */
  #isReady = false;
  /** What `commit` will answer; empty while all is well. */
  #refusal: Buffer = NOTHING;

  constructor(client: Client, host: TransactionHost) {
    this.#client = client;
    this.#host = host;
  }

  get isOpen(): boolean {
    return this.#commands !== null;
  }

  /** The memory that its commands use. */
  get heldBytes(): number {
    return this.#commands?.bytes.length ?? 0;
  }

  /** The length of its commands, which `commit` proposes. */
  get length(): number {
    return this.#commands?.length ?? 0;
  }

  /**
   * Takes what the parser holds, if it can be answered without the store, and returns the reply: `NOTHING` for a
   * command of the transaction. Returns null for every other request.
   */
  take(parser: Request, input: Buffer): Buffer | null {
    const { command } = parser;
    if (this.#commands === null) {
      if (command === Command.commit || command === Command.abort || command === Command.check) return NO_TRANSACTION;
      if (command !== Command.begin) return null;
      this.#isReady ||= this.#host.replica.mayPropose(Op.transaction);
      return this.#isReady ? this.#begin() : null;
    }
    if (command === Command.commit) {
      if (this.#refusal === NOTHING) return null;
      const refusal = this.#refusal;
      this.end();
      return refusal;
    }
    if (command === Command.abort) {
      this.end();
      return OK;
    }
    this.#add(this.#commands, parser, input);
    return NOTHING;
  }

  /**
   * A `begin` that could not be answered at once is: this node has applied all that was committed before it, so that it
   * knows the level of the cluster.
   */
  confirm(): Buffer {
    this.#isReady = this.#host.replica.status().level >= specOf(Command.begin).level.min;
    return this.#isReady ? this.#begin() : TRANSACTIONS_NOT_READY;
  }

  /** Ends it for the `commit` of `slot`. Returns its commands, to which the parser then refers. */
  close(slot: Slot, parser: Request): Buffer {
    const { bytes, length, count } = this.#commands ?? new CommandList(0, 0);
    parser.valueStart = 0;
    parser.valueEnd = length;
    parser.argHigh = 0;
    parser.argLow = count;
    slot.commands = this.#names;
    slot.quiet = parser.number > 0;
    this.end();
    return bytes;
  }

  /** Forgets it. */
  end(): void {
    if (this.#commands === null) return;
    this.#host.memory.add(-this.heldBytes);
    this.#commands = null;
    this.#names = '';
    this.#refusal = NOTHING;
  }

  #begin(): Buffer {
    this.#commands = new CommandList(0, ROOM_BYTES_INITIAL);
    this.#host.memory.add(this.heldBytes);
    return OK;
  }

  #add(commands: CommandList, parser: Request, input: Buffer): void {
    if (this.#refusal !== NOTHING) return;
    this.#names += String.fromCharCode(parser.command);
    const refusal = this.#refuse(parser) ?? this.#append(commands, parser, input);
    if (refusal !== null) this.#refusal = notCommitted(this.#names.length, refusal);
  }

  #refuse({ command, reply, noreply, number }: Request): Buffer | null {
    if (command === Command.setTooLarge) return OBJECT_TOO_LARGE;
    if (command === Command.reply && /^[A-Z]*_?ERROR/.test(reply.toString('latin1'))) return reply;
    return noreply || number > 0 ? NOT_IN_TRANSACTION : null;
  }

  #append(commands: CommandList, parser: Request, input: Buffer): Buffer | null {
    const { limits, memory, prefixes } = this.#host;
    if (transactionOpOf(parser.command) === null) return NOT_IN_TRANSACTION;
    const verdict = admit(parser, this.#client, this.#host);
    if (verdict !== 'admitted') return typeof verdict === 'object' ? needsUpgrade(verdict.action) : NOT_IN_TRANSACTION;
    // Admission may have replaced the command with its fallback.
    const op = transactionOpOf(parser.command);
    if (op === null) return NOT_IN_TRANSACTION;
    const write = writeOf(op, parser, input);
    if (!fitsTransaction(commands, write, limits.itemBytesMax)) return TRANSACTION_TOO_LARGE;
    const heldBytes = this.heldBytes;
    commands.add(write);
    if (this.heldBytes > heldBytes) memory.add(this.heldBytes - heldBytes);
    if (prefixes.isCounting) prefixes.countWrite(parser, input);
    return null;
  }
}

/** Returns null if the command is not allowed in a transaction. */
function transactionOpOf(command: Command): Op | null {
  const { op, isMeta } = specOf(command);
  return op !== null && !isMeta && opTraits(op).isInTransaction ? op : null;
}

import { encodeCachedText } from '../../src/kv/client-sessions/cached-results.ts';
import {
  createClockBatch,
  createRegistrationBatch,
  readBatchHeader,
  stampBatchTime,
} from '../../src/kv/operations/batch.ts';
import { BatchBuilder, CommandList } from '../../src/kv/operations/command-list.ts';
import { META_BLOCK_BYTES, MetaBlock } from '../../src/kv/operations/meta.ts';
import {
  type ApplyOutcome,
  Op,
  type ResultCode,
  type ResultDetail,
  type ResultSink,
  type SessionPosition,
  type Item as StoredItem,
  type TimeSlice,
} from '../../src/kv/operations/operations.ts';
import {
  EPOCH_OFFSET,
  FINGERPRINT_BYTES,
  ID_BYTES,
  MAY_WAIT_OFFSET,
  REQUEST_BLOCK_BYTES,
} from '../../src/kv/operations/request-id.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { commandOf } from '../support/write-command.ts';

/** A command in the form that tests use. Keys and values are latin1. */
export interface Command {
  readonly op: Op;
  readonly key?: string;
  readonly value?: string;
  readonly flags?: number;
  readonly exptime?: number;
  readonly arg?: bigint;
  readonly author?: string;
  readonly session?: SessionPosition;
  readonly request?: RequestFields;
}

/** A request ID. Different requests have different fingerprints. */
export interface RequestFields {
  readonly id: string;
  readonly fingerprint?: string;
  readonly epoch: number;
  readonly mayWait?: boolean;
}

export function requestBlockOf({ id, fingerprint = '', epoch, mayWait = false }: RequestFields): Buffer {
  const block = Buffer.alloc(REQUEST_BLOCK_BYTES);
  block.write(id.padEnd(ID_BYTES) + fingerprint.padEnd(FINGERPRINT_BYTES), 'latin1');
  block.writeUInt32LE(epoch, EPOCH_OFFSET);
  block[MAY_WAIT_OFFSET] = Number(mayWait);
  return block;
}

/** The fields of an item that classic commands use. */
export type Item = Pick<StoredItem, 'value' | 'flags' | 'expiresAtMs' | 'cas'>;

export interface Result {
  readonly code: ResultCode;
  /** A copy of the item, taken when the result was reported. */
  readonly item: Item | null;
  readonly text: string;
}

export interface BatchFields {
  readonly timeMs: number;
  readonly proposer: number;
  readonly sessionId: number;
  readonly sequence: number;
  readonly itemBytesMax: number;
  readonly storeBytesMax: number;
}

export const START_MS = 1_700_000_000_000;
export const HEADROOM_BYTES = 24;

/** Encodes the value of a meta command: its meta block followed by its data. */
export function metaValue(fields: Partial<Omit<MetaBlock, 'has' | 'read' | 'write'>> = {}, data = ''): string {
  const bytes = Buffer.alloc(META_BLOCK_BYTES);
  Object.assign(new MetaBlock(), fields).write(bytes, 0);
  return bytes.toString('latin1') + data;
}

export function addTo(builder: BatchBuilder | CommandList, command: Command): void {
  const { op, key = '', value = '', flags = 0, exptime = 0, arg = 0n } = command;
  const high = Number(arg >> 32n);
  const low = Number(arg & 0xffff_ffffn);
  const write = commandOf(op, key, value, { flags, exptimeSeconds: exptime, high, low });
  write.session = command.session ?? null;
  write.requestBlock = command.request === undefined ? null : requestBlockOf(command.request);
  if (builder instanceof BatchBuilder) builder.setAuthor(command.author ?? null);
  builder.add(write);
}

export function transactionOf(commands: readonly Command[]): Command {
  const list = new CommandList(0, 0);
  for (const command of commands) addTo(list, command);
  return { op: Op.transaction, value: list.bytes.toString('latin1', 0, list.length), arg: BigInt(commands.length) };
}

export function batchOf(commands: readonly Command[], fields: BatchFields): Buffer {
  const builder = new BatchBuilder(HEADROOM_BYTES);
  for (const command of commands) addTo(builder, command);
  const { proposer, sessionId, sequence, itemBytesMax, storeBytesMax, timeMs } = fields;
  const bytes = builder.seal(proposer, sessionId, sequence, itemBytesMax, storeBytesMax);
  stampBatchTime(bytes, HEADROOM_BYTES, timeMs);
  return bytes;
}

export function clockBatchAt(timeMs: number): Buffer {
  const bytes = createClockBatch(HEADROOM_BYTES);
  stampBatchTime(bytes, HEADROOM_BYTES, timeMs);
  return bytes;
}

/** Returns the registration batch that starts a proposer session for an incarnation. */
export function registrationOf(proposer: number, incarnation: number, timeMs: number): Buffer {
  const bytes = createRegistrationBatch(HEADROOM_BYTES, proposer, incarnation);
  stampBatchTime(bytes, HEADROOM_BYTES, timeMs);
  return bytes;
}

/**
 * Applies a batch, pausing if a time slice is given. Before the first batch of a session, applies the registration that
 * starts the session.
 */
export function applyTo(
  machine: StateMachine,
  bytes: Buffer,
  timeSlice: TimeSlice | null = null,
  onPause: () => void = () => {},
): { outcome: ApplyOutcome; results: Result[] } {
  const { proposer, sessionId, sequence } = readBatchHeader(bytes, HEADROOM_BYTES);
  if (proposer > 0 && sequence === 1 && sessionId > (machine.session(proposer)?.sessionId ?? 0)) {
    machine.apply(registrationOf(proposer, sessionId, 0), HEADROOM_BYTES, sessionId, null);
  }
  const results: Result[] = [];
  const sink: ResultSink = {
    result(position, code, item, text, detail) {
      if (position !== results.length) throw new Error(`result ${position} came out of order`);
      results.push({ code, item: item && plain(item), text: describeResult(text, detail) });
    },
  };
  let outcome = machine.apply(bytes, HEADROOM_BYTES, sessionId + sequence, sink, timeSlice);
  while (outcome === 'paused' && timeSlice !== null) {
    onPause();
    outcome = machine.resume(timeSlice);
  }
  return { outcome, results };
}

/** Formats the number and the detail of a result as one string, for easy comparison. */
export function describeResult(text: string, detail: ResultDetail | null): string {
  if (detail?.kind === 'session') return `${detail.epoch} ${detail.last}`;
  if (detail?.kind !== 'commit') return encodeCachedText(text, detail);
  return [detail.cas, ...detail.results.map((result) => result.text || result.code)].join(' ');
}

export function plain({ value, flags, expiresAtMs, cas }: Item): Item {
  return { value, flags, expiresAtMs, cas };
}

/** A state machine with one proposer that never loses a batch, and a manually advanced clock. */
export class Driver {
  readonly machine = new StateMachine();
  timeMs = START_MS;
  itemBytesMax = 1024 * 1024;
  storeBytesMax = 64 * 1024 * 1024;
  #sequence = 0;

  runAll(commands: readonly Command[]): Result[] {
    const { timeMs, itemBytesMax, storeBytesMax } = this;
    const sequence = ++this.#sequence;
    const fields = { timeMs, proposer: 1, sessionId: 1, sequence, itemBytesMax, storeBytesMax };
    return applyTo(this.machine, batchOf(commands, fields)).results;
  }

  run(command: Command): Result {
    const [result] = this.runAll([command]);
    if (result === undefined) throw new Error('the command had no result');
    return result;
  }

  /** Runs a command and returns only its result code, or the number for incr and decr. */
  outcomeOf(command: Command): string {
    const { code, text } = this.run(command);
    return code === 'number' ? text : code;
  }

  advanceTime(ms: number): void {
    this.timeMs += ms;
    applyTo(this.machine, clockBatchAt(this.timeMs));
  }

  value(key: string): string | undefined {
    return this.machine.get(key)?.value;
  }

  item(key: string): Item {
    const item = this.machine.get(key);
    if (item === undefined) throw new Error(`there is no item ${key}`);
    return plain(item);
  }
}

import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import { Request } from '../requests/request.ts';
import {
  INVALID_ARGUMENTS,
  OK_RESPONSE,
  Opcode,
  type OpcodeTraits,
  opcodeTraits,
  PACKET_HEADER_BYTES,
  REQUEST_MAGIC,
  TOO_LARGE,
  UNKNOWN_COMMAND,
  UNKNOWN_OPCODE_TRAITS,
  VERSION_TEXT,
} from './binary-packets.ts';
import { statsCommandOf } from './stats-subject.ts';
import { VALUE_LENGTH_MAX } from './text-request.ts';

/** An increment with this expiration time does not create a missing counter. */
const NO_INITIAL_VALUE = 0xffff_ffff;

/** Whether a connection with this first byte uses the binary protocol. It never switches afterward. */
export function isBinaryMagicByte(firstByte: number | undefined): boolean {
  return firstByte === REQUEST_MAGIC;
}

/**
 * Parses the binary protocol into the same commands as the text protocol. A request that has no classic equivalent,
 * because of its CAS value or initial value, becomes the corresponding meta command.
 */
export class BinaryParser extends Request {
  /** The response echoes both. */
  opcode = 0;
  opaque = 0;
  keyBytes = 0;
  extrasBytes = 0;
  bodyBytes = 0;
  #casHigh = 0;
  #casLow = 0;

  /** Reads the packet header at `start`, which must be complete. */
  readHeader(buffer: Buffer, start: number): void {
    this.opcode = buffer[start + 1] ?? 0;
    this.keyBytes = buffer.readUInt16BE(start + 2);
    this.extrasBytes = buffer[start + 4] ?? 0;
    this.bodyBytes = buffer.readUInt32BE(start + 8);
    this.opaque = buffer.readInt32BE(start + 12);
    this.#casHigh = buffer.readUInt32BE(start + 16);
    this.#casLow = buffer.readUInt32BE(start + 20);
  }

  parse(buffer: Buffer, start: number, end: number): number {
    this.needBytes = 0;
    this.scannedBytes = 0;
    this.skipBytes = -1;
    if (buffer[start] !== REQUEST_MAGIC) return this.complete(Command.hangUp, end - start);
    if (end - start < PACKET_HEADER_BYTES) return this.#reportIncomplete(PACKET_HEADER_BYTES);
    this.readHeader(buffer, start);
    const { bodyBytes, keyBytes, extrasBytes } = this;
    const valueBytes = bodyBytes - keyBytes - extrasBytes;
    if (valueBytes < 0) return this.#rejectAndClose(UNKNOWN_COMMAND, end - start);
    if (bodyBytes > VALUE_LENGTH_MAX) return this.#rejectAndClose(INVALID_ARGUMENTS, end - start);
    const traits = opcodeTraits(this.opcode);
    if (traits === UNKNOWN_OPCODE_TRAITS)
      return this.#rejectAndSkipBody(UNKNOWN_COMMAND, bodyBytes, PACKET_HEADER_BYTES);
    if (!this.#hasValidLengths(traits, valueBytes)) return this.#rejectAndClose(INVALID_ARGUMENTS, end - start);
    this.keyStart = start + PACKET_HEADER_BYTES + extrasBytes;
    this.keyEnd = this.keyStart + keyBytes;
    if (traits.hasValue && this.itemBytes(valueBytes) > this.limits.itemBytesMax) {
      return this.#rejectOversizedValue(traits.command, valueBytes, start, end);
    }
    const bytes = PACKET_HEADER_BYTES + bodyBytes;
    if (end - start < bytes) return this.#reportIncomplete(bytes);
    this.valueStart = this.keyEnd;
    this.valueEnd = start + bytes;
    return this.#readRequestFields(traits, buffer, start + PACKET_HEADER_BYTES, bytes);
  }

  #reportIncomplete(needBytes: number): number {
    this.needBytes = needBytes;
    return 0;
  }

  /** Rejects a request, and has its body skipped. */
  #rejectAndSkipBody(reply: Buffer, bodyBytes: number, consumed: number): number {
    this.reply = reply;
    this.skipBytes = bodyBytes === 0 ? -1 : bodyBytes;
    this.skipEndBytes = 0;
    return this.complete(Command.reply, consumed);
  }

  /**
   * Rejects a request and closes the connection, as memcached does: after invalid lengths, the next packet cannot be
   * found.
   */
  #rejectAndClose(reply: Buffer, consumed: number): number {
    this.reply = reply;
    return this.complete(Command.lastReply, consumed);
  }

  /** As in memcached, an oversized `set` deletes the old item, unless it has a CAS value. */
  #rejectOversizedValue(command: Command, valueBytes: number, start: number, end: number): number {
    const bytes = this.keyEnd - start;
    if (end - start < bytes) return this.#reportIncomplete(bytes);
    this.#rejectAndSkipBody(TOO_LARGE, valueBytes, bytes);
    return command === Command.set && !this.#hasCas() ? this.complete(Command.setTooLarge, bytes) : bytes;
  }

  #hasCas(): boolean {
    return this.#casHigh !== 0 || this.#casLow !== 0;
  }

  #hasValidLengths({ command, extrasBytes, hasKey, hasValue }: OpcodeTraits, valueBytes: number): boolean {
    if (this.keyBytes > KEY_BYTES_MAX || (valueBytes > 0 && !hasValue)) return false;
    const mayLackExtras = command === Command.flushAll && this.extrasBytes === 0;
    if (this.extrasBytes !== extrasBytes && !mayLackExtras) return false;
    return this.keyBytes > 0 === hasKey || command === Command.stats;
  }

  /** Reads the fields of a complete request, whose extras begin at `extras`. */
  #readRequestFields({ command }: OpcodeTraits, buffer: Buffer, extras: number, consumed: number): number {
    switch (command) {
      case Command.set:
      case Command.add:
      case Command.replace:
        this.flags = buffer.readUInt32BE(extras);
        this.exptimeSeconds = buffer.readUInt32BE(extras + 4);
        this.argHigh = this.#casHigh;
        this.argLow = this.#casLow;
        return this.complete(this.#hasCas() ? Command.cas : command, consumed);
      case Command.append:
      case Command.prepend:
        this.flags = 0;
        this.exptimeSeconds = 0;
        if (!this.#hasCas()) return this.complete(command, consumed);
        this.#translateToMeta('MC', command === Command.append ? 'A' : 'P');
        return this.complete(Command.metaSet, consumed);
      case Command.delete:
        if (!this.#hasCas()) return this.complete(command, consumed);
        this.#translateToMeta('C', '');
        return this.complete(Command.metaDelete, consumed);
      case Command.incr:
      case Command.decr:
        return this.#readArithmetic(command, buffer, extras, consumed);
      case Command.get:
        return this.complete(command, consumed);
      case Command.gat:
        this.exptimeSeconds = buffer.readUInt32BE(extras);
        return this.complete(command, consumed);
      case Command.flushAll:
        this.argHigh = 0;
        this.argLow = this.extrasBytes === 0 ? 0 : buffer.readUInt32BE(extras);
        return this.complete(command, consumed);
      case Command.stats: {
        const subject = buffer.toString('latin1', this.keyStart, this.keyEnd);
        return this.complete(statsCommandOf(subject), consumed, { kind: 'stats', subject });
      }
      case Command.reply:
      case Command.lastReply:
      case Command.quit:
        this.reply = this.opcode === Opcode.version ? VERSION_TEXT : OK_RESPONSE;
        return this.complete(command, consumed);
    }
  }

  /** Extras: delta, initial value, expiration time of a counter that is created. */
  #readArithmetic(
    command: typeof Command.incr | typeof Command.decr,
    buffer: Buffer,
    extras: number,
    consumed: number,
  ): number {
    this.argHigh = buffer.readUInt32BE(extras);
    this.argLow = buffer.readUInt32BE(extras + 4);
    const exptimeSeconds = buffer.readUInt32BE(extras + 16);
    const creates = exptimeSeconds !== NO_INITIAL_VALUE;
    if (!creates && !this.#hasCas()) return this.complete(command, consumed);
    const mode = command === Command.incr ? 'I' : 'D';
    if (creates) this.#translateToMeta(this.#hasCas() ? 'MDNJC' : 'MDNJ', mode);
    else this.#translateToMeta('MDC', mode);
    const { meta } = this;
    meta.delta.high = this.argHigh;
    meta.delta.low = this.argLow;
    meta.initialValue.high = buffer.readUInt32BE(extras + 8);
    meta.initialValue.low = buffer.readUInt32BE(extras + 12);
    meta.vivifySeconds = creates ? exptimeSeconds : 0;
    return this.complete(Command.metaArithmetic, consumed);
  }

  #translateToMeta(letters: string, mode: string): void {
    const { meta } = this;
    meta.resetToLetters(letters);
    meta.mode = mode;
    meta.cas.high = this.#casHigh;
    meta.cas.low = this.#casLow;
  }
}

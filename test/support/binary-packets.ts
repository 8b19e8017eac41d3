import { Opcode } from '../../src/memcached/binary-packets.ts';

/** Packets of the binary protocol as strings with one character per byte, as `TextClient` sends and receives them. */

export interface PacketFields {
  readonly key?: string;
  readonly extras?: string;
  readonly value?: string;
  readonly cas?: bigint;
  readonly opaque?: number;
}

export interface Response {
  readonly opcode: number;
  readonly status: number;
  readonly opaque: number;
  readonly cas: bigint;
  readonly extras: string;
  readonly key: string;
  readonly value: string;
}

const HEADER_BYTES = 24;

export function packet(opcode: number, fields: PacketFields = {}): string {
  const { key = '', extras = '', value = '', cas = 0n, opaque = 0 } = fields;
  const header = Buffer.alloc(HEADER_BYTES);
  header.writeUInt8(0x80, 0);
  header.writeUInt8(opcode, 1);
  header.writeUInt16BE(key.length, 2);
  header.writeUInt8(extras.length, 4);
  header.writeUInt32BE(extras.length + key.length + value.length, 8);
  header.writeUInt32BE(opaque, 12);
  header.writeBigUInt64BE(cas, 16);
  return header.toString('latin1') + extras + key + value;
}

/** Encodes numbers for a packet's extras: 32 bits each, or 64 bits for a bigint. */
export function numbers(...values: readonly (number | bigint)[]): string {
  const parts = values.map((value) => {
    const bytes = Buffer.alloc(typeof value === 'bigint' ? 8 : 4);
    if (typeof value === 'bigint') bytes.writeBigUInt64BE(value);
    else bytes.writeUInt32BE(value);
    return bytes.toString('latin1');
  });
  return parts.join('');
}

/** A storage request with flags and an expiration time. */
export function storage(opcode: number, key: string, value: string, fields: PacketFields = {}): string {
  return packet(opcode, { key, value, extras: numbers(0, 0), ...fields });
}

/** An increment or decrement. By default it creates no counter. */
export function arithmetic(opcode: number, key: string, delta: bigint, initial = 0n, exptime = 0xffff_ffff): string {
  return packet(opcode, { key, extras: numbers(delta, initial, exptime) });
}

/** Returns all responses; throws if the last one is incomplete. */
export function responsesOf(text: string): Response[] {
  const bytes = Buffer.from(text, 'latin1');
  const responses: Response[] = [];
  for (let at = 0; at < bytes.length; ) {
    if (bytes[at] !== 0x81) throw new Error(`no response begins at byte ${at} of ${JSON.stringify(text)}`);
    const extrasStart = at + HEADER_BYTES;
    const keyStart = extrasStart + bytes.readUInt8(at + 4);
    const valueStart = keyStart + bytes.readUInt16BE(at + 2);
    const end = extrasStart + bytes.readUInt32BE(at + 8);
    if (end > bytes.length) throw new Error(`the response at byte ${at} is incomplete`);
    responses.push({
      opcode: bytes.readUInt8(at + 1),
      status: bytes.readUInt16BE(at + 6),
      opaque: bytes.readUInt32BE(at + 12),
      cas: bytes.readBigUInt64BE(at + 16),
      extras: bytes.toString('latin1', extrasStart, keyStart),
      key: bytes.toString('latin1', keyStart, valueStart),
      value: bytes.toString('latin1', valueStart, end),
    });
    at = end;
  }
  return responses;
}

/** Terminates a series of quiet requests. */
export const NOOP = packet(Opcode.noop);

/**
 * Unary gRPC calls with messages keyed by field number. A full gRPC library would take more of the CPU time that the
 * clients share with etcd.
 */
import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';

export interface Message {
  readonly [field: number]: number | string | Message;
}

/** Of a repeated field, only the last value is kept. Integers above 2^53 are rounded. */
export type Fields = ReadonlyMap<number, number | Buffer>;

const WIRE_TYPE = { varint: 0, bytes: 2 };
/** A compression flag and the message's length. */
const PREFIX_BYTES = 5;

export function call(session: ClientHttp2Session, method: string, message: Message): Promise<Fields> {
  const frame = Buffer.concat([Buffer.alloc(PREFIX_BYTES), encode(message)]);
  frame.writeUInt32BE(frame.length - PREFIX_BYTES, 1);
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    const headers: IncomingHttpHeaders = {};
    const addHeaders = (more: IncomingHttpHeaders) => Object.assign(headers, more);
    session
      .request({ ':method': 'POST', ':path': `/${method}`, 'content-type': 'application/grpc', te: 'trailers' })
      .on('response', addHeaders)
      .on('trailers', addHeaders)
      .on('data', (chunk: Buffer) => chunks.push(chunk))
      .on('error', reject)
      .on('close', () => {
        if (headers['grpc-status'] === '0') resolve(decode(Buffer.concat(chunks).subarray(PREFIX_BYTES)));
        else reject(new Error(`${method} failed: ${headers['grpc-message']}`));
      })
      .end(frame);
  });
}

function encode(message: Message): Buffer {
  const parts = Object.entries(message).flatMap(([field, value]: [string, Message[number]]) => {
    const head = (type: number, number: number) => Buffer.from([8 * Number(field) + type, number].flatMap(varintOf));
    if (typeof value === 'number') return [head(WIRE_TYPE.varint, value)];
    const bytes = typeof value === 'string' ? Buffer.from(value) : encode(value);
    return [head(WIRE_TYPE.bytes, bytes.length), bytes];
  });
  return Buffer.concat(parts);
}

function varintOf(number: number): number[] {
  return number < 128 ? [number] : [128 + (number % 128), ...varintOf(Math.floor(number / 128))];
}

export function decode(bytes: Buffer): Fields {
  const fields = new Map<number, number | Buffer>();
  let offset = 0;
  const readVarint = (): number => {
    const byte = bytes.readUInt8(offset++);
    return byte < 128 ? byte : byte - 128 + 128 * readVarint();
  };
  while (offset < bytes.length) {
    const [tag, number] = [readVarint(), readVarint()];
    const hasBytes = tag % 8 === WIRE_TYPE.bytes;
    fields.set(tag >> 3, hasBytes ? bytes.subarray(offset, offset + number) : number);
    if (hasBytes) offset += number;
  }
  return fields;
}

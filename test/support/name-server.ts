import { createSocket } from 'node:dgram';

/** A name server's response to a query: an IPv4 address, null for an unknown name, or no response at all. */
export type NameAnswer = string | null | 'silent';

export interface NameServer {
  /** As `address:port`. */
  readonly address: string;
  /** The queried names in order, one per query. */
  readonly asked: readonly string[];
  close(): Promise<void>;
}

const HEADER_BYTES = 12;
const TYPE_A = 1;
const NO_SUCH_NAME = 3;
const RESPONSE = 0x8180;

/** Starts a DNS server on loopback (RFC 1035, section 4) that calls `answerTo` for each query. */
export async function startNameServer(
  answerTo: (name: string) => NameAnswer | Promise<NameAnswer>,
  port = 0,
  host = '127.0.0.1',
): Promise<NameServer> {
  const socket = createSocket('udp4');
  const asked: string[] = [];
  socket.on('message', async (query, from) => {
    const { name, type, end } = questionOf(query);
    asked.push(name);
    const answer = await answerTo(name);
    if (answer === 'silent') return;
    const header = Buffer.from(query.subarray(0, HEADER_BYTES));
    const hasAddress = answer !== null && type === TYPE_A;
    header.writeUInt16BE(RESPONSE | (answer === null ? NO_SUCH_NAME : 0), 2);
    for (const [field, count] of [1, hasAddress ? 1 : 0, 0, 0].entries()) header.writeUInt16BE(count, 4 + 2 * field);
    const parts: Uint8Array[] = [header, query.subarray(HEADER_BYTES, end)];
    if (hasAddress) parts.push(addressRecord(answer));
    socket.send(Buffer.concat(parts), from.port, from.address);
  });
  await new Promise<void>((resolve) => socket.bind(port, host, resolve));
  return {
    address: `${host}:${socket.address().port}`,
    asked,
    close: () => new Promise((resolve) => socket.close(resolve)),
  };
}

function questionOf(query: Buffer): { name: string; type: number; end: number } {
  const labels: string[] = [];
  let at = HEADER_BYTES;
  for (let length = query.readUInt8(at); length > 0; length = query.readUInt8(at)) {
    labels.push(query.toString('latin1', at + 1, at + 1 + length));
    at += 1 + length;
  }
  return { name: labels.join('.').toLowerCase(), type: query.readUInt16BE(at + 1), end: at + 5 };
}

/** Builds an A record with a TTL of 0 for the queried name, to which 0xc00c points. */
function addressRecord(address: string): Buffer {
  const record = Buffer.from([0xc0, 0x0c, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0]);
  for (const [i, part] of address.split('.').entries()) record.writeUInt8(Number(part), record.length - 4 + i);
  return record;
}

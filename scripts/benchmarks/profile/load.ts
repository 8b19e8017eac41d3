import { once } from 'node:events';
import { connect, type Socket } from 'node:net';

/**
 * A closed-loop load generator: each connection sends a batch of requests, waits for all replies, and repeats. It
 * counts reply bytes instead of parsing them, so that it uses much less CPU than the nodes under test.
 */
export interface Work {
  readonly operation: 'set' | 'get';
  readonly connections: number;
  /** The number of requests that a connection sends at once. */
  readonly pipelined: number;
  readonly valueBytes: number;
}

export interface Load {
  /** The number of requests that were answered so far. */
  answered(): number;
  stop(): void;
}

const KEYS_MAX = 100_000;
const KEY_DIGITS = 10;
/** Bounds the size of the store, and the memory of the pregenerated requests. */
const VALUE_BYTES_TOTAL_MAX = 64 * 1024 * 1024;
/** The maximum number of request batches that are pregenerated and then sent repeatedly in arbitrary order. */
const GROUPS_MAX = 1024;
const STORED_BYTES = 'STORED\r\n'.length;
/** The number of keys that one connection writes at once before a load of gets. */
const FILLED_AT_ONCE = 100;

/** Returns how many values of this length the load uses, up to `most`. */
function limitFor(valueBytes: number, most: number): number {
  return Math.min(most, Math.ceil(VALUE_BYTES_TOTAL_MAX / valueBytes));
}

function keyOf(number: number, valueBytes: number): string {
  return `key-${String(number % limitFor(valueBytes, KEYS_MAX)).padStart(KEY_DIGITS, '0')}`;
}

function setOf(number: number, valueBytes: number): string {
  return `set ${keyOf(number, valueBytes)} 0 0 ${valueBytes}\r\n${'x'.repeat(valueBytes)}\r\n`;
}

function groupsOf({ operation, pipelined, valueBytes }: Work): Buffer[] {
  // A large prime spreads the keys evenly, and gives each run the same ones.
  const key = (group: number, at: number) => (group * pipelined + at) * 7919;
  const one = (number: number) =>
    operation === 'set' ? setOf(number, valueBytes) : `get ${keyOf(number, valueBytes)}\r\n`;
  return Array.from({ length: limitFor(valueBytes * pipelined, GROUPS_MAX) }, (_, group) =>
    Buffer.from(Array.from({ length: pipelined }, (_, at) => one(key(group, at))).join(''), 'latin1'),
  );
}

function replyBytesOf({ operation, valueBytes }: Work): number {
  if (operation === 'set') return STORED_BYTES;
  return `VALUE ${keyOf(0, valueBytes)} 0 ${valueBytes}\r\n`.length + valueBytes + '\r\nEND\r\n'.length;
}

/** Writes all keys, so that every get finds its item. */
export async function fill(port: number, valueBytes: number): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  const keys = limitFor(valueBytes, KEYS_MAX);
  for (let first = 0; first < keys; first += FILLED_AT_ONCE) {
    const sets = Array.from({ length: FILLED_AT_ONCE }, (_, at) => setOf(first + at, valueBytes));
    socket.write(sets.join(''), 'latin1');
    for (let bytes = 0; bytes < FILLED_AT_ONCE * STORED_BYTES; ) {
      const [chunk]: Buffer[] = await once(socket, 'data');
      bytes += chunk?.length ?? 0;
    }
  }
  socket.destroy();
}

/** Spreads the connections over the ports. */
export function startLoad(ports: readonly number[], work: Work): Load {
  const groups = groupsOf(work);
  const groupReplyBytes = work.pipelined * replyBytesOf(work);
  const first = work.operation === 'set' ? 'S' : 'V';
  const sockets: Socket[] = [];
  let answered = 0;
  for (let number = 0; number < work.connections; number++) {
    const socket = connect({ port: ports[number % ports.length] ?? 0, host: '127.0.0.1', noDelay: true });
    let next = number * Math.floor(groups.length / work.connections);
    let owedBytes = 0;
    const send = () => {
      owedBytes = groupReplyBytes;
      socket.write(groups[next++ % groups.length] ?? '');
    };
    socket.on('connect', send);
    socket.on('data', (chunk) => {
      const isWrong = owedBytes === groupReplyBytes && chunk[0] !== first.charCodeAt(0);
      owedBytes -= chunk.length;
      if (isWrong || owedBytes < 0) throw new Error(`unexpected reply: ${chunk.toString('latin1', 0, 100)}`);
      if (owedBytes > 0) return;
      answered += work.pipelined;
      send();
    });
    sockets.push(socket);
  }
  return {
    answered: () => answered,
    stop() {
      for (const socket of sockets) socket.destroy();
    },
  };
}

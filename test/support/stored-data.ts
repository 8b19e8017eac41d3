import { readdirSync, readFileSync, statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import type { Cluster } from './cluster.ts';

/** Helpers that fill a cluster quickly, and inspect its nodes' data and resource usage. */

const HOST = '127.0.0.1';
const STORED = 'STORED\r\n';
/** The sets in flight: enough to fill write batches, but few enough to notice a failure quickly. */
const FILL_CLIENTS = 4;
const FILL_WINDOW = 250;
const KEYS_PER_GET = 500;
/** The client repeatedly concatenates what it receives, so replies are kept small. */
const REPLY_BYTES_MAX = 512 * 1024;
/** The unit of the block count that `stat` reports. */
const BLOCK_BYTES = 512;
/** The unit of processor times in /proc: USER_HZ is 100 on all platforms. */
const CPU_TICK_MS = 10;

export interface Store {
  readonly key: string;
  readonly value: string;
}

/** Stores `count` items through the ports in turn; rejects at the first reply that is not STORED. */
export async function fill(ports: readonly number[], count: number, itemOf: (i: number) => Store): Promise<void> {
  let next = 0;
  const requestsOf = () => {
    const to = Math.min(count, next + FILL_WINDOW);
    let text = '';
    for (; next < to; next++) {
      const { key, value } = itemOf(next);
      text += `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
    }
    return text;
  };
  await Promise.all(
    Array.from({ length: FILL_CLIENTS }, async (_, i) => {
      const socket = await openSocket(ports[i % ports.length] ?? 0);
      const read = replyReader(socket);
      try {
        while (next < count) {
          const before = next;
          socket.write(requestsOf(), 'latin1');
          const expected = STORED.repeat(next - before);
          const got = await read(expected.length);
          if (got !== expected) throw new Error(`sets were answered ${JSON.stringify(odd(got))}`);
        }
      } finally {
        socket.destroy();
      }
    }),
  );
}

function odd(replies: string): string {
  return replies.replaceAll(STORED, '').slice(0, 200);
}

/**
 * Returns a function that reads the given number of bytes. It returns fewer if a reply is not STORED or the connection
 * closes.
 */
function replyReader(socket: Socket): (bytes: number) => Promise<string> {
  let received = '';
  let look = () => {};
  socket.setEncoding('latin1').on('data', (text: string) => {
    received += text;
    look();
  });
  socket.on('error', () => {});
  socket.on('close', () => look());
  return (bytes) =>
    new Promise((resolve) => {
      look = () => {
        if (received.length < bytes && !received.includes('ERROR') && !socket.closed) return;
        resolve(received.slice(0, bytes));
        received = received.slice(bytes);
      };
      look();
    });
}

export interface Latencies {
  /** When each reply came, and how long it took; in the order of the replies. */
  readonly doneMs: Float64Array;
  readonly tookMs: Float64Array;
  /** Replies other than STORED, and connections that broke. */
  readonly failures: string[];
}

export interface ClosedLoop {
  readonly clients: number;
  readonly total: number;
  readonly itemOf: (i: number) => Store;
  /** Called with the number of completed requests. */
  readonly onDone?: (done: number) => void;
}

/** Runs closed-loop clients that send sets, and records the latency of each. */
export async function measureSets(ports: readonly number[], options: ClosedLoop): Promise<Latencies> {
  const { clients, total, itemOf, onDone } = options;
  const doneMs = new Float64Array(total);
  const tookMs = new Float64Array(total);
  const failures: string[] = [];
  let sent = 0;
  let done = 0;
  const runClient = async (i: number) => {
    const socket = await openSocket(ports[i % ports.length] ?? 0);
    await new Promise<void>((resolve) => {
      let sentMs = 0;
      const sendNext = () => {
        if (sent >= total) {
          socket.destroy();
          resolve();
          return;
        }
        const { key, value } = itemOf(sent++);
        sentMs = performance.now();
        socket.write(`set ${key} 0 0 ${value.length}\r\n${value}\r\n`, 'latin1');
      };
      socket.setEncoding('latin1').on('data', (text: string) => {
        if (text !== STORED) failures.push(text.slice(0, 100));
        const nowMs = performance.now();
        doneMs[done] = nowMs;
        tookMs[done] = nowMs - sentMs;
        done++;
        onDone?.(done);
        sendNext();
      });
      socket.on('error', (error) => failures.push(error.message));
      socket.on('close', () => {
        if (sent < total) failures.push('a connection was closed');
        resolve();
      });
      sendNext();
    });
  };
  await Promise.all(Array.from({ length: clients }, (_, i) => runClient(i)));
  return { doneMs: doneMs.subarray(0, done), tookMs: tookMs.subarray(0, done), failures };
}

export function percentile(values: readonly number[], share: number): number {
  const sorted = Float64Array.from(values).sort();
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}

/** Returns the differences between the expected values and the node's linearizable reads. */
export async function findMismatches(cluster: Cluster, id: number, wanted: ReadonlyMap<string, string>) {
  const client = await cluster.connect(id);
  const keys = [...wanted.keys()];
  const different: string[] = [];
  const valueBytesMax = [...wanted.values()].reduce((most, { length }) => Math.max(most, length), 1);
  const keysPerGet = Math.max(1, Math.min(KEYS_PER_GET, Math.floor(REPLY_BYTES_MAX / valueBytesMax)));
  for (let at = 0; at < keys.length; at += keysPerGet) {
    const asked = keys.slice(at, at + keysPerGet);
    const found = new Map((await client.gets(...asked)).map(({ key, value }) => [key, value]));
    different.push(...asked.filter((key) => found.get(key) !== wanted.get(key)));
  }
  client.destroy();
  return different;
}

/**
 * Returns the key, expiration time and CAS value of each item in the node's local state, without consulting its peers.
 */
export async function localItemsOf(cluster: Cluster, id: number): Promise<string[]> {
  const client = await cluster.connect(id);
  const listing = await client.request('lru_crawler metadump all\r\n', 'block');
  client.destroy();
  return [...listing.matchAll(/key=(\S+) exp=(\S+).*? cas=(\d+)/g)]
    .map(([, key, expiry, unique]) => `${key} ${expiry} ${unique}`)
    .sort();
}

/** Returns the disk usage of all files under the directory. */
export function diskBytes(folder: string): number {
  let bytes = 0;
  for (const path of listFilesRecursively(folder)) {
    try {
      bytes += statSync(path).blocks * BLOCK_BYTES;
    } catch {
      // A running node removed the file in the meantime.
    }
  }
  return bytes;
}

export function listFilesRecursively(folder: string): string[] {
  try {
    return readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .sort();
  } catch {
    return [];
  }
}

export function residentBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'latin1');
  return Number(/VmRSS:\s+(\d+) kB/.exec(status)?.[1]) * 1024;
}

/** Returns the CPU time that a process has used. Unlike elapsed time, it hardly depends on the machine's load. */
export function cpuMs(pid: number): number {
  // The fields after the process name, which may contain anything, start at 3. Fields 14 and 15 are user and system
  // time.
  const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ').at(-1)?.split(' ') ?? [];
  return (Number(fields[11]) + Number(fields[12])) * CPU_TICK_MS;
}

/** The nodes' log lines with this message, parsed. */
export function findLogLines(cluster: Cluster, message: string, from = 0): Record<string, unknown>[] {
  return cluster
    .lines()
    .slice(from)
    .filter((line) => line.includes(`"msg":"${message}"`))
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

function openSocket(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ port, host: HOST, noDelay: true });
    socket.once('error', reject);
    socket.once('connect', () => resolve(socket.off('error', reject)));
  });
}

import { Opcode } from '../../src/memcached/binary-packets.ts';
import { numbers, packet, storage } from './binary-packets.ts';

/** Clients that cost a node a lot of memory or CPU time for little effort. `noisy-clients.ts` runs them. */
export interface Workload {
  /** With the pace `churn`, connections per second. */
  readonly connections: number;
  /** What each connection sends, one character per byte. */
  readonly requests: () => string;
  /** By default, replies are left unread. */
  readonly readsReplies?: true;
  readonly http?: true;
  /**
   * By default, everything is sent at once and the connection stays open. `trickle` sends one byte per second. `churn`
   * closes each connection immediately, every other one after sending the requests.
   */
  readonly pace?: 'trickle' | 'churn';
}

export const LARGE_VALUE_BYTES = 1_000_000;
/** Enough to exceed the memory that a node allows its clients, at one large value each. */
const MANY = 256;

const filler = (bytes: number) => 'x'.repeat(bytes);
const head = (line: string, ...headers: string[]) =>
  [`${line} HTTP/1.1`, 'Host: localhost', ...headers, ''].join('\r\n');
const chunkedPut = (chunks: string) => `${head('PUT /items/a', 'Transfer-Encoding: chunked')}\r\n${chunks}`;
const eventStream = (path: string) => `${head(`GET ${path}`, 'Accept: text/event-stream')}\r\n`;

function invalidTransaction(): string {
  const body = `{"operations":[${'{},'.repeat(300_000)}{}]}`;
  return `${head('POST /transactions', `Content-Length: ${body.length}`)}\r\n${body}`;
}

function binaryAppendAndRead(): string {
  const append = packet(Opcode.append, { key: 'growing', value: 'x' });
  return append + packet(Opcode.getAndTouch, { key: 'growing', extras: numbers(0) });
}

/** These put pressure on the node's memory and event loop. They expect the items that `storeItems` writes. */
const HEAVY_WORKLOADS = {
  'unread versions of a large value': {
    connections: 10,
    requests: () => 'append growing 0 0 1\r\nx\r\nmg growing T0 v\r\n'.repeat(500),
  },
  // 349,000 keys fill the longest line allowed.
  'huge multi-gets': {
    connections: 60,
    requests: () => `get ${'ab '.repeat(349_000)}\r\n`.repeat(3),
    readsReplies: true,
  },
  'key listings': { connections: 50, requests: () => 'lru_crawler metadump all\r\n'.repeat(1000), readsReplies: true },
  'barely started values': { connections: MANY, requests: () => `set k 0 0 1048000\r\n${filler(16_500)}` },
  'almost finished values': { connections: MANY, requests: () => `set k 0 0 1048000\r\n${filler(LARGE_VALUE_BYTES)}` },
  'unread large replies': { connections: MANY, requests: () => 'get large\r\n'.repeat(8) },
  'unfinished HTTP headers': {
    connections: MANY,
    requests: () => `${head('GET /items/a')}X: ${filler(7000)}`,
    http: true,
  },
  'unfinished HTTP bodies': {
    connections: MANY,
    requests: () => chunkedPut(`4000\r\n${filler(0x4000)}\r\n`.repeat(60)),
    http: true,
  },
  'tiny HTTP chunks': { connections: 60, requests: () => chunkedPut('1\r\nx\r\n'.repeat(180_000)), http: true },
  'HTTP listings': {
    connections: 50,
    requests: () => `${head('GET /items')}\r\n`.repeat(1000),
    readsReplies: true,
    http: true,
  },
  'unread event streams': { connections: MANY, requests: () => eventStream('/items'), http: true },
  '10,000 event streams': {
    connections: 10_000,
    requests: () => eventStream('/items?prefix=none'),
    readsReplies: true,
    http: true,
  },
  'invalid HTTP transactions': {
    connections: 20,
    requests: () => invalidTransaction().repeat(3),
    readsReplies: true,
    http: true,
  },
  'unread versions of a large value (binary)': { connections: 10, requests: () => binaryAppendAndRead().repeat(500) },
  'barely started values (binary)': {
    connections: MANY,
    requests: () => storage(Opcode.set, 'k', filler(LARGE_VALUE_BYTES)).slice(0, 16_500),
  },
  'unread large replies (binary)': {
    connections: MANY,
    requests: () => packet(Opcode.get, { key: 'large' }).repeat(8),
  },
  'long runs of quiet gets (binary)': {
    connections: 60,
    requests: () => packet(Opcode.getKQ, { key: 'none' }).repeat(100_000),
    readsReplies: true,
  },
} satisfies Record<string, Workload>;

export const WORKLOADS = {
  ...HEAVY_WORKLOADS,
  'a few huge multi-gets': { connections: 10, requests: () => `get ${'ab '.repeat(349_000)}\r\n`, readsReplies: true },
  'a few key listings': {
    connections: 10,
    requests: () => 'lru_crawler metadump all\r\n'.repeat(20),
    readsReplies: true,
  },
  'increments of a large value': { connections: 1, requests: () => 'incr growing 1 noreply\r\n'.repeat(300) },
  '5,000 idle connections': { connections: 5_000, requests: () => '' },
  '10,000 idle connections': { connections: 10_000, requests: () => '' },
  'clients that never read': { connections: 10, requests: () => 'get large\r\n'.repeat(100) },
  'one byte per second': { connections: 10, requests: () => `set slow 0 0 1000\r\n${filler(1000)}`, pace: 'trickle' },
  'connection churn': { connections: 1_000, requests: () => 'get unfinished', pace: 'churn' },
} satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof WORKLOADS;

export const HEAVY_WORKLOAD_NAMES = Object.keys(HEAVY_WORKLOADS) as readonly WorkloadName[];

/** Several kinds of heavy load, to be run together. */
export const HEAVY_MIX: readonly WorkloadName[] = [
  'unread versions of a large value',
  'a few huge multi-gets',
  'a few key listings',
  'barely started values',
  'unread large replies',
  'increments of a large value',
];

/** Clients that are slow or careless rather than heavy, to be run together. */
export const CARELESS_MIX: readonly WorkloadName[] = [
  'clients that never read',
  'one byte per second',
  'connection churn',
];

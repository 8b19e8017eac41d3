import { createServer, type Socket } from 'node:net';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Clock } from '../../src/base/clock.ts';
import type { Config } from '../../src/config/schema.ts';

/** Helpers for controlling fake nodes: a control port, an event queue and a manual clock. */

export const FAKE_NODE_SCRIPT = resolve(import.meta.dirname, 'fake-node.mjs');

/** Events that can be awaited in the order they occur. */
export interface Queue<T> {
  push(item: T): void;
  next(): Promise<T>;
}

export function createQueue<T>(): Queue<T> {
  const items: T[] = [];
  const takers: ((item: T) => void)[] = [];
  return {
    push(item) {
      const taker = takers.shift();
      if (taker) taker(item);
      else items.push(item);
    },
    next() {
      const item = items.shift();
      if (item !== undefined) return Promise.resolve(item);
      return new Promise((resolveItem) => takers.push(resolveItem));
    },
  };
}

export interface FakeNode {
  readonly id: number;
  readonly pid: number;
  do(command: 'send' | 'print' | 'writeToStderr' | 'exit' | 'deafen', argument?: unknown): void;
  /** The lines that the node sends after it starts. */
  readonly output: Queue<string>;
  /** Resolves when the process has exited. */
  readonly exited: Promise<void>;
}

export interface FakeCluster {
  readonly port: number;
  /** The nodes, in the order they started. */
  readonly started: Queue<FakeNode>;
  close(): Promise<void>;
}

export async function createFakeCluster(): Promise<FakeCluster> {
  const started = createQueue<FakeNode>();
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    const output = createQueue<string>();
    // A killed process may reset its connection.
    socket.on('error', () => {});
    const exited = new Promise<void>((resolveGone) => {
      socket.once('close', () => {
        sockets.delete(socket);
        resolveGone();
      });
    });
    createInterface({ input: socket }).on('line', (line) => {
      const { event, id, pid } = JSON.parse(line);
      if (event !== 'started') return output.push(event);
      const act: FakeNode['do'] = (command, argument) => socket.write(`${JSON.stringify({ command, argument })}\n`);
      started.push({ id, pid, do: act, output, exited });
    });
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const address = server.address();
  return {
    port: typeof address === 'object' && address ? address.port : 0,
    started,
    close: () =>
      new Promise((closed) => {
        server.close(() => closed());
        for (const socket of sockets) socket.destroy();
      }),
  };
}

export interface ManualClock extends Clock {
  nowMs: number;
  /** The timers that were not canceled, in the order they were set. */
  readonly timers: { readonly delayMs: number; fire(): void }[];
  readonly timerSet: Queue<{ readonly delayMs: number; fire(): void }>;
}

export function createManualClock(): ManualClock {
  const clock: ManualClock = {
    nowMs: 0,
    timers: [],
    timerSet: createQueue(),
    wallMs: () => clock.nowMs,
    monotonicMs: () => clock.nowMs,
    after(delayMs, callback) {
      const remove = () => {
        const at = clock.timers.indexOf(timer);
        if (at >= 0) clock.timers.splice(at, 1);
      };
      const timer = {
        delayMs,
        fire() {
          remove();
          clock.nowMs += delayMs;
          callback();
        },
      };
      clock.timers.push(timer);
      clock.timerSet.push(timer);
      return remove;
    },
    endOfIteration: (callback) => setImmediate(callback),
  };
  return clock;
}

export function fakeConfig(nodeCount: number): Config {
  const MIB = 1024 * 1024;
  return {
    cluster: 'fake',
    dataDir: '/nowhere',
    trustedNetwork: false,
    nodes: Array.from({ length: nodeCount }, (_, i) => ({
      id: i + 1,
      host: '127.0.0.1',
      clientPort: 11_001 + i,
      peerPort: 12_001 + i,
      adminPort: 13_001 + i,
    })),
    heartbeatIntervalMs: 50,
    electionTimeoutMs: 300,
    requestTimeoutMs: 10_000,
    walSegmentBytes: 64 * MIB,
    snapshotLogBytes: 64 * MIB,
    checkpointIntervalMs: 600_000,
    slowRequestMs: 100,
    logLevel: 'info',
    flushEnabled: true,
    limits: {
      itemBytesMax: MIB,
      storeBytesMax: 64 * MIB,
      connectionsMax: 100,
      pendingWriteBytesMax: 64 * MIB,
      connectionIdleMsMax: 0,
      unsentBytesMax: MIB,
      multiGetLineBytesMax: MIB,
      watchersMax: 20,
      watchedBytesMax: MIB,
    },
  };
}

import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { FrameDecoder } from '../../src/transport/frame.ts';
import { decodeHello, HANDSHAKE_PAYLOAD_BYTES_MAX } from '../../src/transport/handshake.ts';
import { createDelayQueue } from './slowness.ts';

/**
 * A proxy between the nodes of a cluster, which a test can partition. It listens on the advertised address of each node
 * and forwards bytes to the real address, except between partitioned nodes. As when a switch fails, no connection
 * closes, and the held data is delivered when the partition heals. It can also delay the data, and relay clients.
 *
 * ```
 *  any node ──▶ HOST:peerPort │ partitioned? │ ──▶ LISTEN_HOST:peerPort of the node
 * ```
 */
export interface PartitionableNetwork {
  /** Partitions the node from all others. */
  isolate(id: number): void;
  /** Ends every isolation. */
  heal(): void;
  /** Sets the round trip of the node's links; 0 ends the delay. A link is as slow as the slower of its two nodes. */
  delay(id: number, roundTripMs: number, links?: DelayedLinks): void;
  close(): void;
}

export type DelayedLinks = 'all' | 'peers' | 'clients';

interface RelayedNode {
  readonly id: number;
  readonly peerPort: number;
  readonly clientPort: number;
  /** If set, the node's clients are relayed too. They are never partitioned. */
  readonly clientListenHost?: string;
}

/** One connection to a node, and its two sockets. */
interface Wire {
  /** The dialing node, as identified by its first frame; 0 until then. `CLIENT` on a client port. */
  from: number;
  readonly to: number;
  readonly sockets: readonly [near: Socket, far: Socket];
}

const CLIENT = -1;
const HOST = '127.0.0.1';
/** Where the nodes themselves listen for their peers. macOS has no 127.0.0.2, and a Linux container may have no ::1. */
export const LISTEN_HOST = process.platform === 'darwin' ? '::1' : '127.0.0.2';

/** @param dialerOf identifies the dialing node if TLS hides its first frame. */
export async function openPartitionableNetwork(
  nodes: readonly RelayedNode[],
  dialerOf: ((socket: Socket) => number | undefined) | null = null,
): Promise<PartitionableNetwork> {
  const wires = new Set<Wire>();
  const isolated = new Set<number>();
  const isPartitioned = ({ from, to }: Wire) => from !== CLIENT && (isolated.has(from) || isolated.has(to));
  const delays = new Map<number, { readonly roundTripMs: number; readonly links: DelayedLinks }>();
  const oneWayMs = ({ from, to }: Wire) => {
    const undelayed = from === CLIENT ? 'peers' : 'clients';
    const roundTripsMs = [delays.get(from), delays.get(to)].map((each) =>
      each === undefined || each.links === undelayed ? 0 : each.roundTripMs,
    );
    return Math.max(...roundTripsMs) / 2;
  };

  /** Only done for a fault: on a starved machine, the lookup makes peers time out and dial again. */
  const identify = (wire: Wire) => {
    if (dialerOf === null || wire.from !== 0) return;
    wire.from = dialerOf(wire.sockets[0]) ?? 0;
    // An unidentified connection could cross the partition. Its node dials again.
    if (wire.from === 0) wire.sockets[0].destroy();
  };

  const hold = ({ sockets }: Wire) => {
    for (const socket of sockets) socket.pause();
  };

  const carry = (wire: Wire, from: Socket, to: Socket, look: (bytes: Buffer) => void) => {
    const after = createDelayQueue();
    from.on('data', (bytes) => {
      look(bytes);
      if (isPartitioned(wire)) {
        hold(wire);
        from.unshift(bytes);
      } else after(oneWayMs(wire), () => to.write(bytes) || from.pause());
    });
    to.on('drain', () => {
      if (!isPartitioned(wire)) from.resume();
    });
    from.on('error', () => to.destroy());
    from.on('close', () => {
      wires.delete(wire);
      after(oneWayMs(wire), () => to.destroy());
    });
  };
  const accept = (from: number, to: number, port: number, near: Socket) => {
    const far = connect({ host: LISTEN_HOST, port, noDelay: true });
    const wire: Wire = { from, to, sockets: [near, far] };
    wires.add(wire);
    if (isolated.size + delays.size > 0) identify(wire);
    const decoder = new FrameDecoder(HANDSHAKE_PAYLOAD_BYTES_MAX, (_, payload) => {
      wire.from = decodeHello(payload).fromId;
      decoder.close();
    });
    carry(wire, near, far, dialerOf === null && from !== CLIENT ? (bytes) => decoder.push(bytes) : () => {});
    carry(wire, far, near, () => {});
  };
  const relay = (from: number, to: number, port: number) => listen(port, (socket) => accept(from, to, port, socket));
  const servers = await Promise.all([
    ...nodes.map(({ id, peerPort }) => relay(0, id, peerPort)),
    ...nodes.filter((node) => node.clientListenHost).map(({ id, clientPort }) => relay(CLIENT, id, clientPort)),
  ]);
  return {
    isolate(id) {
      isolated.add(id);
      for (const wire of wires) identify(wire);
      for (const wire of wires) if (isPartitioned(wire)) hold(wire);
    },
    heal() {
      isolated.clear();
      for (const { sockets } of wires) for (const socket of sockets) socket.resume();
    },
    delay(id, roundTripMs, links = 'all') {
      if (roundTripMs === 0) delays.delete(id);
      else delays.set(id, { roundTripMs, links });
      if (delays.size > 0) for (const wire of wires) identify(wire);
    },
    close() {
      for (const server of servers) server.close();
      for (const { sockets } of wires) for (const socket of sockets) socket.destroy();
    },
  };
}

/** Returns the process that holds the other end of an accepted loopback connection, if it is still open. */
export function findDialer<Process extends { readonly pid: number }>(
  { remotePort = 0, localPort = 0 }: Socket,
  processes: readonly Process[],
): Process | undefined {
  const hex = (port: number) => port.toString(16).toUpperCase().padStart(4, '0');
  const row = new RegExp(`:${hex(remotePort)} \\w+:${hex(localPort)} 01(?: +\\S+){5} +(\\d+)`);
  const inode = row.exec(readFileSync('/proc/net/tcp', 'latin1'))?.[1];
  return processes.find(({ pid }) => descriptorsOf(pid).includes(`socket:[${inode}]`));
}

/** Returns what each open descriptor of the process refers to, or nothing if the process is gone. */
export function descriptorsOf(pid: number): string[] {
  const unlessClosed = (read: () => string[]) => {
    try {
      return read();
    } catch {
      return [];
    }
  };
  const directory = `/proc/${pid}/fd`;
  return unlessClosed(() => readdirSync(directory)).flatMap((fd) =>
    unlessClosed(() => [readlinkSync(`${directory}/${fd}`)]),
  );
}

function listen(port: number, onSocket: (socket: Socket) => void): Promise<Server> {
  const server = createServer({ noDelay: true }, onSocket);
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host: HOST, port }, () => {
      server.unref();
      resolve(server);
    });
  });
}

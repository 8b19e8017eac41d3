import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { WORKLOADS, type Workload, type WorkloadName } from './noisy-workloads.ts';

/** The child process behind `noisy-clients.ts`. It acknowledges each order, and exits with its parent. */
export interface Order {
  readonly clientPort: number;
  readonly httpPort: number;
  /** These replace the running workloads. */
  readonly workloads: readonly WorkloadName[];
  /** Whether to end the previous connections with a TCP reset. */
  readonly reset: boolean;
}

/** Below the listen backlog of a node. */
const CONNECTS_AT_ONCE = 200;
const CHURN_INTERVAL_MS = 10;
const SECOND_MS = 1000;

const sockets: Socket[] = [];
const timers: NodeJS.Timeout[] = [];

function open(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port }, () => resolve(socket));
    // Later errors are expected: the node closes the connections that hold the most memory.
    socket.on('error', reject);
  });
}

/**
 * `connect` succeeds before the node accepts the connection. If the listen backlog overflows, the kernel drops
 * connections without telling an idle client. They are accepted in order, so one more that the node closes proves that
 * the backlog has drained.
 */
async function untilAccepted(port: number): Promise<void> {
  const socket = await open(port);
  await once(socket.resume().end(), 'close');
}

async function openMany(port: number, count: number, use: (socket: Socket) => void): Promise<void> {
  const openOne = async () => {
    const socket = await open(port);
    sockets.push(socket);
    use(socket);
  };
  for (let left = count; left > 0; left -= CONNECTS_AT_ONCE) {
    await Promise.all(Array.from({ length: Math.min(CONNECTS_AT_ONCE, left) }, openOne));
    if (left > CONNECTS_AT_ONCE) await untilAccepted(port);
  }
}

function trickle(socket: Socket, bytes: Buffer): void {
  let sent = 0;
  const sendByte = () => socket.write(bytes.subarray(sent, ++sent));
  sendByte();
  timers.push(setInterval(sendByte, SECOND_MS));
}

function churn(port: number, perSecond: number, bytes: Buffer): void {
  const openSome = () => {
    for (let i = 0; i < (perSecond * CHURN_INTERVAL_MS) / SECOND_MS; i++) {
      open(port).then(
        (socket) => (i % 2 === 0 ? socket.destroy() : socket.end(bytes)),
        () => {},
      );
    }
  };
  timers.push(setInterval(openSome, CHURN_INTERVAL_MS));
}

async function start({ connections, requests, readsReplies, http, pace }: Workload, order: Order): Promise<void> {
  const port = http ? order.httpPort : order.clientPort;
  const bytes = Buffer.from(requests(), 'latin1');
  if (pace === 'churn') return churn(port, connections, bytes);
  await openMany(port, connections, (socket) => {
    if (readsReplies) socket.resume();
    if (pace === 'trickle') trickle(socket, bytes);
    else if (bytes.length > 0) socket.write(bytes);
  });
}

process.on('message', async (order: Order) => {
  for (const timer of timers.splice(0)) clearInterval(timer);
  for (const socket of sockets.splice(0)) {
    if (order.reset) socket.resetAndDestroy();
    else socket.destroy();
  }
  await Promise.all(order.workloads.map((name) => start(WORKLOADS[name], order)));
  process.send?.('done');
});
process.once('disconnect', () => process.exit());

/** A quiet client's latency while other connections pipeline as many requests as the nodes will take. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectText } from '../../test/support/text-client.ts';
import { clientPorts, elapsedMs, report, type Size, withCluster } from './benchmark.ts';

const DEPTH = 200;
const QUIET_PAUSE_MS = 20;

interface Exchange {
  readonly request: string;
  readonly reply: string;
}

const WRITE: Exchange = { request: 'set row 0 0 5\r\nvalue\r\n', reply: 'STORED\r\n' };
const READ: Exchange = { request: 'get missing\r\n', reply: 'END\r\n' };

export async function flood(size: Size): Promise<void> {
  for (const [name, exchange] of Object.entries({ writes: WRITE, reads: READ })) {
    await withCluster({ quickElections: true }, async (cluster) => {
      const ports = clientPorts(cluster);
      const sockets = ports.flatMap((port) => Array.from({ length: size(300, 3) }, () => connect(port, '127.0.0.1')));
      await Promise.all(sockets.map((socket) => once(socket, 'connect')));
      const replyCount = () => sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0) / exchange.reply.length;
      for (const socket of sockets) keepSending(socket, exchange);
      await sleep(size(3000, 0));
      const [countBefore, startMs] = [replyCount(), performance.now()];
      const latenciesMs = await Promise.all(ports.map((port) => writeQuietly(port, startMs + size(10_000, 200))));
      const rate = Math.round((1000 * (replyCount() - countBefore)) / (performance.now() - startMs));
      for (const socket of sockets) socket.destroy();
      report(`beside ${rate} ${name} per second`, latenciesMs.flat());
    });
  }
}

function keepSending(socket: Socket, { request, reply }: Exchange): void {
  const pipeline = Buffer.from(request.repeat(DEPTH));
  socket.on('data', () => {
    if (socket.bytesRead % (DEPTH * reply.length) === 0) socket.write(pipeline);
  });
  socket.write(pipeline);
}

async function writeQuietly(port: number, untilMs: number): Promise<number[]> {
  const client = await connectText(port);
  const latenciesMs: number[] = [];
  do {
    client.send(WRITE.request);
    latenciesMs.push(await elapsedMs(() => client.reply(WRITE.reply)));
    await sleep(QUIET_PAUSE_MS);
  } while (performance.now() < untilMs);
  client.destroy();
  return latenciesMs;
}

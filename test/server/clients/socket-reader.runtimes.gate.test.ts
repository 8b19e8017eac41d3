import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextPoll } from 'node:timers/promises';
import tls from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { SocketReader } from '../../../src/server/clients/socket-reader.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import type { PortMemory } from '../../../src/server/sharing/memory.ts';
import { newAuthority } from '../../support/certificates.ts';
import { platformHas } from '../../support/platform.ts';

/**
 * `SocketReader` assumes that a poll that reads little has emptied its socket, which Node.js does not promise. If a
 * version read less per poll, an old request in the socket would pass for a new one, and could be applied twice.
 */

const KIB = 1024;
/** Several times what a poll can read. */
const BURST = Buffer.alloc(8192 * KIB);
/** Twice what the reader takes for a full poll. The kernel grows a socket's buffer to this only after some traffic. */
const BACKLOG_BYTES_MIN = 512 * KIB;
const BURSTS_PER_CONNECTION = 8;
/** Ends the test on a kernel that never grows the buffer. */
const CONNECTIONS_MAX = 100;

const SERVICES = { clock: systemClock, limits: DEFAULT_CLIENT_LIMITS, memory: { add(_bytes) {} } as PortMemory };

it.runIf(platformHas('/proc')).each(['TCP', 'TLS'])(
  'a poll reads enough that no byte waiting in a %s socket is dated as new',
  async (transport) => {
    // How far a buffer grows depends on timing, so it can take several connections.
    for (let i = 0; i < CONNECTIONS_MAX; i++) {
      const backlogs = await expectBacklogsDatedAsOld(transport === 'TLS');
      if (Math.max(...backlogs) >= BACKLOG_BYTES_MIN) return;
    }
    throw new Error(`no socket held ${BACKLOG_BYTES_MIN} bytes; raise net.ipv4.tcp_rmem`);
  },
);

/** Repeatedly fills a new socket, and sweeps it for a new epoch. Returns how many bytes were waiting each time. */
async function expectBacklogsDatedAsOld(isSecure: boolean): Promise<number[]> {
  const { sender, receiver } = await connectPair(isSecure);
  const ignore = () => {};
  const reader = new SocketReader(receiver, SERVICES, ignore, ignore);
  const backlogs: number[] = [];
  for (let epoch = 1; epoch <= BURSTS_PER_CONNECTION; epoch++) {
    reader.pause();
    sender.write(BURST);
    await nextPoll();
    const wireBytes = readKernelBacklog(receiver);
    // TLS framing takes less than 1%, and the last record may be incomplete.
    const backlogBytes = isSecure ? Math.floor(0.99 * wireBytes) - 16 * KIB : wireBytes;
    const lastWaitingByte = receiver.bytesRead + backlogBytes - 1;
    backlogs.push(backlogBytes);

    reader.sweep(epoch, Number.POSITIVE_INFINITY);
    while (reader.continueSweep()) await nextPoll();
    expect(reader.nextEpoch).toBe(epoch);
    expect(reader.epochs.at(lastWaitingByte), `the epoch of ${backlogBytes} waiting bytes`).toBeLessThan(epoch);

    reader.resume();
    while (reader.heldBytes > 0 || receiver.bytesRead < epoch * BURST.length) await nextPoll();
  }
  return backlogs;
}

async function connectPair(isSecure: boolean): Promise<{ sender: Socket; receiver: Socket }> {
  const server = isSecure ? tls.createServer(await (await newAuthority()).node(1)) : createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
  const sender = isSecure ? tls.connect({ ...address, rejectUnauthorized: false }) : connect(address);
  const [receiver] = await once(server, isSecure ? 'secureConnection' : 'connection');
  onTestFinished(() => {
    sender.destroy();
    receiver.destroy();
    server.close();
  });
  return { sender, receiver };
}

/** The bytes that have arrived but were not read. 0 if the table omits the socket, as it can while others close. */
function readKernelBacklog({ localPort, remotePort }: Socket): number {
  const [local, remote] = [localPort, remotePort].map((port) => port?.toString(16).padStart(4, '0'));
  const row = new RegExp(`:${local} \\w+:${remote} 01 \\w+:(\\w+)`, 'i').exec(readFileSync('/proc/net/tcp', 'utf8'));
  return Number.parseInt(row?.[1] ?? '0', 16);
}

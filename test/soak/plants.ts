import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { connect, createServer } from 'node:tls';
import { readTls } from './credentials.ts';

/**
 * Bugs that `--plant` puts into the system under test, to show that the soak fails when it should. The clients and the
 * checks know nothing about them. The first four put a faulty relay in front of the nodes. With `leak`,
 * `--minutes 3 --warm-up 1` reports growth of node 1's heap and descriptors. Resident memory can grow in so short a run
 * even without it.
 */
export const PLANTS = ['stale-read', 'lost-write', 'double-increment', 'forgotten-request-id', 'leak'] as const;
export type Plant = (typeof PLANTS)[number];

/** A relay mishandles one in this many of the requests that its bug applies to. */
const REQUESTS_PER_BUG = 5;

const LEAK_MODULE = `
const leaked = [];
setInterval(() => leaked.push(new Array(16 * 1024).fill(0.5), require('node:fs').openSync(__filename)), 1000).unref();
`;

/** Returns Node.js flags that make a node lose 128 KiB and one descriptor per second. */
export function leakFlags(directory: string): string[] {
  const file = join(directory, 'leak.cjs');
  writeFileSync(file, LEAK_MODULE);
  return ['--require', file];
}

/** Returns a function that changes a request for the node, or answers it in the node's place. */
function createBug(plant: Exclude<Plant, 'leak'>, cache: ReadonlyMap<string, string>) {
  let candidates = 0;
  const strikes = () => ++candidates % REQUESTS_PER_BUG === 0;
  return (request: string): { forward: string } | { reply: string } => {
    switch (plant) {
      case 'stale-read': {
        const reply = cache.get(request);
        return reply !== undefined && strikes() ? { reply } : { forward: request };
      }
      case 'lost-write':
        return request.startsWith('set shared:') && strikes() ? { reply: 'STORED\r\n' } : { forward: request };
      case 'double-increment': {
        const extra = request.startsWith('incr ') && strikes() ? request.replace('\r\n', ' noreply\r\n') : '';
        return { forward: extra + request };
      }
      case 'forgotten-request-id':
        return { forward: request.replace(/(?<=requestId=)[\w-]+/, (id) => (strikes() ? randomUUID() : id)) };
    }
  };
}

/**
 * Puts a relay with the planted bug in front of a node's port, and returns the port that the memcached or HTTP
 * client should use. It sends one short request at a time, so each chunk is a whole request or reply.
 */
export async function openFaultyRelay(plant: Plant | null, folder: string, port: number): Promise<number> {
  if (plant === null || plant === 'leak') return port;
  const cache = new Map<string, string>();
  const bug = createBug(plant, cache);
  const server = createServer(readTls(folder, 'node-1'), (client) => {
    const node = connect({ host: '127.0.0.1', port, ...readTls(folder) });
    let request = '';
    client.setEncoding('latin1').on('data', (text: string) => {
      request = text;
      const action = bug(request);
      if ('reply' in action) client.write(action.reply);
      else node.write(action.forward);
    });
    node.setEncoding('latin1').on('data', (reply: string) => {
      if (reply.startsWith('VALUE ')) cache.set(request, reply);
      client.write(reply);
    });
    client.on('error', () => {}).on('close', () => node.destroy());
    node.on('error', () => {}).on('close', () => client.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

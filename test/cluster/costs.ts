import { equal } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Cluster } from '../support/cluster.ts';

const VALUE = 'x'.repeat(256);
const EXCHANGES = {
  set: { request: `set key 0 0 ${VALUE.length}\r\n${VALUE}\r\n`, reply: 'STORED', shape: 'line' },
  get: { request: 'get key\r\n', reply: `VALUE key 0 ${VALUE.length}\r\n${VALUE}\r\nEND`, shape: 'block' },
} as const;

/** Connects to the leader. The returned function makes round trips of `depth` pipelined requests each. */
export async function openPipeline(cluster: Cluster, command: 'set' | 'get', depth: number) {
  const { request, reply, shape } = EXCHANGES[command];
  const client = await cluster.connect(await cluster.leader());
  equal(await client.set('key', VALUE), 'STORED');
  return async (rounds: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      client.send(request.repeat(depth));
      for (let i = 0; i < depth; i++) equal(await client.reply(shape), reply);
    }
  };
}

/** The read and write system calls of all nodes so far; see proc_pid_io(5). */
export function systemCalls(cluster: Cluster): number {
  const counts = cluster.nodes.flatMap(({ id }) => {
    const text = readFileSync(`/proc/${cluster.pid(id)}/io`, 'latin1');
    return [...text.matchAll(/^sysc[rw]: (\d+)$/gm)].map(([, count]) => Number(count));
  });
  return counts.reduce((sum, count) => sum + count, 0);
}

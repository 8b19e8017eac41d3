import { afterAll, describe, expect, inject, it } from 'vitest';
import { runAsStory } from '../hosts/story.ts';
import { runOnMachine } from './machine.ts';
import { blocksOf } from './namespace.ts';

const COMPOSE = 'docker compose -f deploy/docker/compose.yaml';
const run = (script = 'false') => runOnMachine(inject('machinePid'), `cd /mnt/current\n${script}`);

/** Sends a memcached request to a port that Docker has published. */
function send(port: number, request: string): Promise<string> {
  const client = `exec 3<>/dev/tcp/127.0.0.1/${port}; printf "${request}\r\nquit\r\n" >&3; cat <&3`;
  return run(`nsenter --net=/run/netns/docker bash -ec '${client}'`);
}

describe('Docker Compose', () => {
  runAsStory();
  afterAll(() => run(`${COMPOSE} down --volumes`));

  it('starts a cluster, and publishes its ports', async () => {
    expect(await run(blocksOf('Docker')[0])).toMatch(/Cluster docker: node \d leads/);
    expect(await send(11211, 'set greeting 0 0 5\r\nhello')).toBe('STORED\r\n');
  });

  it('keeps the data when the containers are replaced', async () => {
    await run(`${COMPOSE} down && ${COMPOSE} up --wait`);
    for (const port of [11211, 11212, 11213]) expect(await send(port, 'get greeting')).toContain('hello');
  });

  it('warns about the one container whose memory limit is too low', async () => {
    await run(`docker update --memory 512m --memory-swap 512m $(${COMPOSE} ps --quiet node-2)`);
    const status = await run(`${COMPOSE} exec node-1 raftkv status --wait --strict`);
    expect(status.match(/^Warning: .*memory.*/gm)).toEqual([expect.stringMatching(/on node 2, .* only 512 MiB/)]);
  });
});

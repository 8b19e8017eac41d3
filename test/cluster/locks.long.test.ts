import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { platformHas } from '../support/platform.ts';
import { createProject, PATIENCE } from '../support/project.ts';

const SERVING = '"serving"';

describe.runIf(platformHas('/proc'))('a data directory', () => {
  it('can be used by a new worker thread after its own has died, but not before', async () => {
    const project = await createProject();
    project.write(
      'app.mjs',
      `import { once } from 'node:events';
      import { isMainThread, parentPort, Worker } from 'node:worker_threads';
      import { startNode } from 'raftkv';
      if (isMainThread) {
        const start = async () => {
          const worker = new Worker(new URL(import.meta.url));
          console.log(...(await once(worker, 'message')));
          return worker;
        };
        const first = await start();
        await start();
        await first.terminate();
        await start();
        console.log('done');
      } else {
        const outcome = startNode({ id: 1, config: 'cluster.json' }).then((node) => node.serving);
        parentPort.postMessage(await outcome.then(() => 'serving', (error) => error.remedy));
      }`,
    );
    const app = project.start([process.execPath, 'app.mjs']);
    await app.waitFor('done');
    expect(app.output()).toMatch(/^serving\nThat is this process.*\nserving\ndone\n$/);
  });

  it('is reported as locked by a suspended process after Ctrl-Z, and stays with that process', async () => {
    const project = await createProject();
    await project.start(['raftkv', 'spawn']).waitFor(SERVING);
    const pids = project.pids();
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    await vi.waitUntil(() => pids.every((pid) => readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') T ')), PATIENCE);
    for (const command of ['spawn', 'node --id 1', 'log verify data/node-1']) {
      const second = project.start(['raftkv', ...command.split(' ')]);
      expect(await second.exited).toBe(1);
      await second.waitFor('`fg`');
      expect(second.output()).toContain('suspended');
      expect(second.output()).not.toContain('already running');
    }
    for (const pid of pids) process.kill(pid, 'SIGCONT');
    expect(await project.start(['raftkv', 'cli', 'set', 'a', 'x']).exited).toBe(0);
  });

  it('that was copied from a running cluster is not locked, and only the ports conflict', async () => {
    const [original, copy] = [await createProject(), await createProject()];
    await original.start(['raftkv', 'spawn']).waitFor(SERVING);
    for (const name of ['cluster.json', 'data'])
      cpSync(join(original.directory, name), join(copy.directory, name), { recursive: true });
    const spawner = copy.start(['raftkv', 'spawn']);
    await spawner.waitFor('PORT_UNAVAILABLE');
    expect(spawner.output()).not.toMatch(/DATA_DIR_LOCKED|already running|raftkv status/);
    expect(await original.start(['raftkv', 'cli', 'set', 'a', 'x']).exited).toBe(0);
  });

  it('names an archiver as its holder', async () => {
    const project = await createProject();
    await project.start(['raftkv', 'archive', 'run', '--archive', 'data/node-1']).waitFor('"started"');
    const node = project.start(['raftkv', 'node', '--id', '1']);
    await node.waitFor('DATA_DIR_LOCKED');
    expect(node.output()).toContain('in use by an archiver, process ');
  });
});

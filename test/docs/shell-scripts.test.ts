import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { ApplicationMachine } from '../support/application-machine.ts';
import { type Cluster, startCluster } from '../support/cluster.ts';

/** Runs the scripts of docs/guides/shell-scripts.md, with TLS and an application's credentials. */

const guide = readFileSync(new URL('../../docs/guides/shell-scripts.md', import.meta.url), 'utf8');

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());
beforeEach(() => {
  machine = new ApplicationMachine(cluster);
  for (const [, script = '', name = ''] of guide.matchAll(/^```sh tested\n(.*\n# ([\w.]+)[\s\S]*?)^```$/gm))
    machine.write(name, script);
});

it('runs a cron job until it has succeeded on one machine', async () => {
  // The test may run at midnight.
  machine.write('date', '#!/bin/sh\necho 2030-01-01');
  machine.write('report.sh', '#!/bin/sh\necho run >>runs\n! mkdir failed-once 2>/dev/null');
  const results = await Promise.all([1, 2, 3].map(() => machine.run('./cron.sh')));
  expect(results.map((result) => result.join('')).sort()).toEqual(['0', '0', '1']);
  expect(machine.read('runs')).toBe('run\nrun\n');
});

it('starts a standby only after the service has stopped', async () => {
  machine.write(
    'server',
    `#!/bin/sh\ntrap 'sleep 1; echo stop >>log; exit' TERM\necho start >>log\nsleep 600 & echo up\nwait`,
  );
  const first = machine.start('exec ./single.sh');
  await first.waitFor(/up/);
  const second = machine.start('exec ./single.sh');
  await first.close();
  await second.waitFor(/up/);
  expect(machine.read('log')).toBe('start\nstop\nstart\n');
});

it('reloads after each change', async () => {
  machine.write('reload.sh', '#!/bin/sh\ncat app.conf');
  const watch = machine.start('exec ./watch.sh');
  for (const value of ['workers=4', 'workers=8']) {
    await machine.run(`raftkv cli set config:app ${value}`);
    await watch.waitFor(new RegExp(`^${value}$`));
  }
});

it.runIf(spawnSync('jq', ['--version']).status === 0)(
  'loses no concurrent change, and stops at a failure',
  async () => {
    const words = ['-a', 'b c', 'd\\n'];
    const results = await Promise.all(words.map((word) => machine.run(`./append.sh list '${word}'`)));
    expect(results).toEqual(words.map(() => [0, '']));
    expect((await machine.run('raftkv cli get list'))[1].split(',').sort()).toEqual(words);
    expect((await machine.run('RAFTKV_PASSWORD=wrong ./append.sh list e'))[0]).toBe(65);
  },
);

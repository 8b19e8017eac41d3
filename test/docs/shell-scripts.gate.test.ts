import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { ApplicationMachine } from '../support/application-machine.ts';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, startCluster, until } from '../support/cluster.ts';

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

it.each([
  ['cli --url raftkv://app@127.0.0.1:CLOSED get a', 76],
  ['cli --url nonsense get a', 76],
  ['cli get missing', 1],
])('does not report a job that `raftkv %s` ended as one that did not run', async (command, exitCode) => {
  const line = `raftkv lock job -- sh -ec 'echo started; raftkv ${command.replace('CLOSED', `${closedPort()}`)}'`;
  const [code, output] = await machine.run(line);
  expect({ code, output }).toEqual({ code: exitCode, output: expect.stringContaining('started') });
});

it('keeps the lock and the marker of a cron job under KEY_PREFIX', async () => {
  machine.write('date', '#!/bin/sh\necho prefixed');
  machine.write('report.sh', '#!/bin/sh\necho "$RAFTKV_LOCK_KEY"');
  expect(await machine.run('KEY_PREFIX=app: ./cron.sh')).toEqual([0, 'app:lock:report\n']);
  const [markerStatus] = await machine.run('raftkv cli get app:done:report:prefixed');
  expect(markerStatus).toBe(0);
});

it('runs each night once if the job ends after midnight', async () => {
  machine.write('date', '#!/bin/sh\ncat today');
  machine.write('report.sh', '#!/bin/sh\ncat today >>runs\necho started\nread line');
  for (const [today, tomorrow] of [
    ['night1', 'night2'],
    ['night2', 'night3'],
  ]) {
    machine.write('today', `${today}\n`);
    const holder = machine.start('./cron.sh');
    await holder.waitFor(/started/);
    const waiter = machine.start('./cron.sh');
    waiter.endInput();
    await until(
      'the waiter',
      async () => (await machine.run('raftkv cli get lock:report other'))[1].includes('waiting') || undefined,
    );
    machine.write('today', `${tomorrow}\n`);
    holder.type('\n');
    expect([await holder.exited(), await waiter.exited()]).toEqual([0, 0]);
  }
  expect(machine.read('runs')).toBe('night1\nnight2\n');
});

it('runs each night once when the clocks change', async () => {
  machine.write('date', '#!/bin/sh\nexec /bin/date -d "$NOW" "$@"');
  machine.write('report.sh', '#!/bin/sh\necho run >>runs');
  // At 00:30 in London. In UTC, the two nights have the same date.
  for (const now of ['2031-03-30 00:30Z', '2031-03-30 23:30Z'])
    await machine.run(`TZ=GMT0BST,M3.5.0/1,M10.5.0 NOW='${now}' ./cron.sh`);
  expect(machine.read('runs')).toBe('run\nrun\n');
});

it('says why it cannot read the marker, and runs nothing', async () => {
  const result = await machine.run('RAFTKV_PASSWORD=wrong ./daily.sh report echo ran');
  expect(result).toEqual([65, expect.stringMatching(/^cannot read done:report: [\s\S]*ACCESS_REFUSED\)\n$/)]);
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

it('sells exactly the seats that are left, and does not take a failure for a sell-out', async ({ skip }) => {
  skip(spawnSync('openssl', ['version']).status !== 0, 'no openssl on this machine');
  machine.write('charge.sh', readFileSync(new URL('../../examples/charge.sh', import.meta.url), 'utf8'));
  await machine.run('raftkv cli set seats 2');
  const results = await Promise.all([1, 2, 3].map((order) => machine.run(`./buy.sh ${order} 2>/dev/null`)));
  // The balance is read after the commit, so it can include the other sale.
  expect(results.map((result) => result.join(' ')).sort()).toEqual([
    '0 0 left\n',
    expect.stringMatching(/^0 [01] left\n$/),
    '1 sold out\n',
  ]);
  expect(await machine.run('RAFTKV_PASSWORD=wrong ./buy.sh 4 2>/dev/null')).toEqual([65, '']);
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

it.runIf(spawnSync('jq', ['--version']).status === 0)(
  'appends to any text, and leaves other values alone',
  async () => {
    await machine.run(`./append.sh dash - && ./append.sh dash -- && printf '\\377' | raftkv cli set bytes -`);
    expect(await machine.run('raftkv cli get dash')).toEqual([0, '-,--']);
    expect(await machine.run('./append.sh bytes a 2>&1')).toEqual([5, expect.stringContaining('not text')]);
    expect((await machine.run('raftkv cli get --json bytes'))[1]).toContain('"value":"/w=="');
  },
);

import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { findProcess, listProcesses } from '../../../../src/cli/processes/process-table.ts';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster, until } from '../../../support/cluster.ts';
import { HAS_TERMINAL, startInTerminal, startPiped } from '../../../support/terminal.ts';

let cluster: Cluster;
let machine: ApplicationMachine;
let key = 'lock:';
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());
beforeEach(async () => {
  await cluster.heal();
  machine = new ApplicationMachine(cluster);
  key += 'x';
});

/** Starts a child without variables, an orphan in another session, and a child that ignores SIGTERM. */
const FAMILY = `#!/bin/sh
trap 'echo terminated; exit 3' TERM
env -i sleep 600 & a=$!
b=$(setsid sleep 600 >/dev/null 2>&1 & echo $!)
c=$(trap '' TERM HUP; sleep 600 >/dev/null 2>&1 & echo $!)
echo "pids $PPID $$ $a $b $c."
wait`;

/** By default, the TTL is so long that waiting for the expiry fails the test. */
async function startFamily(launch = startPiped, ttlSeconds = 600, prefix = '') {
  machine.write('family', FAMILY);
  const program = machine.start(
    `echo "holder $$."; exec raftkv lock --ttl ${ttlSeconds} --kill-after 2 ${key} -- ${prefix} family`,
    launch,
  );
  const pid = Number((await program.waitFor(/holder (\d+)\./))[1]);
  const [, ...pids] = ((await program.waitFor(/pids (.*)\./))[1] ?? '').split(' ').map(Number);
  const survivors = () => pids.filter((each) => findProcess(each));
  onTestFinished(() => {
    for (const each of survivors()) process.kill(each, 'SIGKILL');
  });
  const gone = () => until('the processes to exit', async () => survivors().length === 0 || undefined);
  return { program, pid, survivors, gone };
}

const tryOnce = async () => (await machine.run(`raftkv lock --wait 0 ${key} -- true`))[0];

describe('raftkv lock', () => {
  it('passes arguments, input, output and the exit code through', async () => {
    const script = `echo in | raftkv lock ${key} -- sh -c 'cat; printf "[%s]" "$@"; exit 7' sh '$HOME *' '' --help -V --`;
    expect(await machine.run(script)).toEqual([7, 'in\n[$HOME *][][--help][-V][--]']);
    expect(await machine.run(`raftkv lock -- -key -- sh -c 'kill -9 $$'`)).toEqual([137, '']);
  });

  it('gives each holder a larger token', async () => {
    const readToken = async () => BigInt((await machine.run(`raftkv lock ${key} -- printenv RAFTKV_LOCK_TOKEN`))[1]);
    expect(await readToken()).toBeLessThan(await readToken());
  });

  it('passes its connection on to a nested raftkv in another directory', async () => {
    const script = `env -u RAFTKV_URL raftkv lock --url "$RAFTKV_URL" ${key} -- sh -c 'cd ..; raftkv cli set a 1'`;
    expect(await machine.run(script)).toEqual([0, 'stored\n']);
  });

  it.each([
    ['missing', 127],
    ['/', 126],
  ])('releases the lock if %s cannot be started', async (command, code) => {
    const result = await machine.run(`raftkv lock --ttl 600 ${key} -- ${command}`);
    expect(result).toEqual([code, expect.stringContaining('COMMAND_NOT_STARTED')]);
    expect(await tryOnce()).toBe(0);
  });

  it('tells a held lock from a wrong password, and ends a wait at Ctrl-C', async () => {
    await startFamily();
    const waiter = machine.start(`exec raftkv lock ${key} -- echo ran`);
    expect(await tryOnce()).toBe(75);
    expect(await machine.run(`raftkv lock --wait 0.5 ${key} -- true`)).toEqual([
      75,
      expect.stringContaining('LOCK_HELD'),
    ]);
    expect((await machine.run(`RAFTKV_PASSWORD=wrong raftkv lock ${key} -- true`))[0]).toBe(65);
    waiter.interrupt();
    expect([await waiter.exited(), waiter.output()]).toEqual(['SIGINT', '']);
  });

  it('stops background processes before it releases the lock', async () => {
    const script = `env -i sh -c 'setsid sleep 600 >/dev/null 2>&1 & echo $!'`;
    const [code, output] = await machine.run(`raftkv lock ${key} -- ${script}`);
    const pid = Number.parseInt(output, 10);
    expect([code, findProcess(pid), output]).toEqual([0, undefined, expect.stringContaining(`(pid ${pid})`)]);
  });

  it('lets background processes run on with --keep-leftovers', async () => {
    const script = `sh -c 'sleep 600 >/dev/null 2>&1 & echo $!'`;
    const [code, pid] = await machine.run(`raftkv lock --keep-leftovers ${key} -- ${script}`);
    onTestFinished(() => void process.kill(Number(pid)));
    expect([code, findProcess(Number(pid))?.name, await tryOnce()]).toEqual([0, 'sleep', 0]);
  });

  it('passes SIGQUIT on, and frees the lock', async () => {
    const script = `sh -c 'trap "echo quit; exit 5" QUIT; echo "holder $PPID."; while :; do sleep 0.1; done' 2>/dev/null`;
    const program = machine.start(`ulimit -c 0; exec raftkv lock --ttl 600 --kill-after 600 ${key} -- ${script}`);
    process.kill(Number((await program.waitFor(/holder (\d+)\./))[1]), 'SIGQUIT');
    expect([await program.exited(), program.output(), await tryOnce()]).toEqual([
      5,
      expect.stringContaining('quit'),
      0,
    ]);
  });

  it.runIf(process.platform === 'linux')('runs no command with an argument that is not UTF-8', async () => {
    const result = await machine.run(`raftkv lock ${key} -- echo "$(printf 'caf\\351')"`);
    expect(result).toEqual([2, expect.stringContaining('is not UTF-8')]);
  });

  it.runIf(process.platform === 'linux')('stores nothing under an argument that is not UTF-8', async () => {
    const result = await machine.run(`raftkv lock ${key} -- sh -c 'raftkv cli set "$(printf "M\\374ller")" 1'`);
    expect(result).toEqual([2, expect.stringContaining('is not UTF-8')]);
  });

  it('rejects a signal that it cannot forward', async () => {
    const result = await machine.run(`raftkv lock --forward-signal HUP,TERM ${key} -- true`);
    expect(result).toEqual([2, expect.stringContaining('one of HUP, USR1, USR2, WINCH')]);
  });

  it('passes a configuration in the working directory on to a nested raftkv elsewhere', async () => {
    const script = `cd .. && env -u RAFTKV_URL -u RAFTKV_PASSWORD -u RAFTKV_TLS_CA -u RAFTKV_TLS_CLIENT_CERT -u RAFTKV_TLS_CLIENT_KEY`;
    const result = await machine.run(`${script} raftkv lock ${key} -- sh -c 'cd /; raftkv cli set a 1'`);
    expect(result).toEqual([0, 'stored\n']);
  });

  it("accepts a password that ends in a line break, and ignores Kubernetes' variables", async () => {
    const links =
      'RAFTKV_SERVICE_HOST=h RAFTKV_CLIENT_SERVICE_PORT_HTTP=1 RAFTKV_PORT=tcp://h:1 RAFTKV_PORT_1_TCP_ADDR=h';
    expect(await machine.run(`${links} RAFTKV_PASSWORD="$RAFTKV_PASSWORD\n" raftkv lock ${key} -- true`)).toEqual([
      0,
      '',
    ]);
  });

  it('stops the command, and starts no other, without a majority', async () => {
    const { program, survivors } = await startFamily(startPiped, 10);
    await Promise.all([cluster.kill(1), cluster.kill(2)]);
    const waiters = ['', '--wait 0', '--wait 1'].map((wait) => machine.start(`raftkv lock ${wait} ${key} -- true`));
    expect([await program.exited(), survivors()]).toEqual([74, []]);
    expect(program.output()).toMatch(/terminated[\s\S]*LOCK_LOST/);
    expect(await Promise.all(waiters.map((waiter) => waiter.exited()))).toEqual([69, 69, 69]);
  });

  it('has the command killed before the next holder starts, while it is frozen itself', async () => {
    const { program, pid, survivors } = await startFamily(startPiped, 10);
    process.kill(pid, 'SIGSTOP');
    const [, states] = await machine
      .run(`raftkv lock ${key} -- ps -o stat= -p ${survivors().join()}`)
      .finally(() => process.kill(pid, 'SIGCONT'));
    expect(states.replace(/^Z.*\n/gm, '')).toBe('');
    expect(await program.exited()).toBe(74);
  });

  it('replaces a killed watchdog', async () => {
    const { pid, survivors, gone } = await startFamily();
    const watchdogBesides = (...known: number[]) =>
      until(
        'a watchdog',
        async () => listProcesses().find((each) => each.parentPid === pid && !known.includes(each.pid))?.pid,
      );
    const first = await watchdogBesides(...survivors());
    process.kill(first, 'SIGKILL');
    await watchdogBesides(first, ...survivors());
    expect(await tryOnce()).toBe(75);
    process.kill(pid, 'SIGKILL');
    await gone();
  });

  it('stops the command of a nested lock when the outer one is killed', async () => {
    const { pid, gone } = await startFamily(startPiped, 600, 'raftkv lock --ttl 600 --kill-after 600 lock:inner --');
    process.kill(pid, 'SIGKILL');
    await gone();
  });

  it.runIf(HAS_TERMINAL)('lets the command use /dev/tty, and clean up after a single SIGINT', async () => {
    machine.write(
      'ask',
      `#!/bin/sh\ntrap 'sleep 1 && echo cleaned; exit 4' INT\nread a </dev/tty\necho "got $a"\nread b`,
    );
    const program = machine.start(`exec raftkv lock --kill-after 600 ${key} -- ask`, startInTerminal);
    program.type('x\n');
    await program.waitFor(/got x/);
    program.interrupt();
    expect([await program.exited(), program.output().match(/cleaned/g)]).toEqual([4, ['cleaned']]);
  });
});

for (const launch of HAS_TERMINAL ? [startPiped, startInTerminal] : [startPiped]) {
  describe(`${launch === startPiped ? 'without' : 'in'} a terminal, all descendants stop`, () => {
    it('at SIGTERM, which frees the lock', async () => {
      const { program, pid, survivors } = await startFamily(launch);
      process.kill(pid, 'SIGTERM');
      expect([await program.exited(), survivors(), await tryOnce()]).toEqual([3, [], 0]);
    });

    it('if the lock is deleted', async () => {
      const { program, survivors } = await startFamily(launch);
      await cluster.command('cli', 'delete', key);
      expect([await program.exited(), survivors()]).toEqual([74, []]);
    });

    it.each([
      ['raftkv lock', 1],
      ['its process group', -1],
    ])('at SIGKILL of %s', async (_, sign) => {
      const { pid, gone } = await startFamily(launch);
      process.kill(sign * pid, 'SIGKILL');
      await gone();
    });
  });
}

import { spawnSync } from 'node:child_process';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { ApplicationMachine } from '../../support/application-machine.ts';
import { type Cluster, startCluster } from '../../support/cluster.ts';
import { HAS_TERMINAL, startInTerminal } from '../../support/terminal.ts';

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());
beforeEach(() => {
  machine = new ApplicationMachine(cluster);
});

const UNTIL_FOLLOWING = 'until [ -e ran ]; do sleep 0.05; done';

describe.runIf(process.platform === 'linux')('a command leaves shared streams as they are', () => {
  it.each([
    ['pipes', 'true | ./check 2>&1 | cat'],
    ['sockets', './check'],
  ])('if they are %s', async (_, script) => {
    machine.write(
      'check',
      `#!/bin/sh
flags() { grep -h flags /proc/$$/fdinfo/[012] | cat >"$1"; }
flags before
exec 3<&0
raftkv cli follow --exact a -- touch ran <&3 & pid=$!
${UNTIL_FOLLOWING}
flags during
kill -9 $pid`,
    );
    await machine.run(script);
    expect(machine.read('during')).toBe(machine.read('before'));
  });

  it('while it reads commands from a pipe and prints their results', async () => {
    machine.write(
      'check',
      `#!/bin/sh
flags() { grep -h flags /proc/$$/fdinfo/[012] | cat >"$1"; }
flags before
exec 3<&0
raftkv cli <&3 & pid=$!
until raftkv cli get piped >/dev/null 2>&1; do sleep 0.05; done
flags during
kill -9 $pid; touch ran`,
    );
    await machine.run(
      `{ echo get missing; echo set other 1; echo set piped 1; ${UNTIL_FOLLOWING}; } | ./check 2>&1 | cat`,
    );
    expect(machine.read('during')).toBe(machine.read('before'));
  });

  it('after an export to a socket has been terminated', async () => {
    await machine.run('head -c 1000000 /dev/zero | raftkv cli set exported -');
    // The reader of the socket is this process, which reads nothing while `spawnSync` runs.
    machine.start(`flags() { grep flags /proc/$$/fdinfo/1 | cat >"$1"; }
      flags before
      raftkv export --config ${cluster.operatorFile} --prefix exported & pid=$!
      until flags during; ! cmp -s before during; do sleep 0.05; done
      kill $pid; wait $pid; flags after`);
    spawnSync('sh', ['-c', 'until [ -s after ]; do sleep 0.05; done'], { cwd: machine.folder, timeout: 60_000 });
    expect(machine.read('after')).toBe(machine.read('before'));
  });

  it("so that a waiter does not break the holder's output", async () => {
    const holder = `sh -c 'touch held; until [ -e waiting ]; do sleep 0.05; done; touch writing; seq 100000'`;
    const [, output] = await machine.run(`{
      raftkv lock lock:pipe -- ${holder} &
      until [ -e held ]; do sleep 0.05; done
      raftkv lock lock:pipe -- true &
      until raftkv cli get lock:pipe other 2>&1 </dev/null | grep -q waiting; do sleep 0.05; done
      touch waiting; wait
    } 2>&1 | { until [ -e writing ]; do sleep 0.05; done; sleep 0.5; wc -l; }`);
    expect(output.trim()).toBe('100000');
  });

  it.runIf(HAS_TERMINAL)('so that a terminal keeps the modes that another process has set', async () => {
    const program = machine.start(`raftkv lock lock:modes -- stty -echo; stty -a`, startInTerminal);
    await program.exited();
    expect(program.output()).toMatch(/ -echo /);
  });

  it.runIf(HAS_TERMINAL)('so that a pager keeps its modes', async () => {
    // The value does not fit in the pipe, so the command exits only after the modes have changed.
    const pager = '{ head -c 1 >/dev/null; stty -echo </dev/tty; cat >/dev/null; }';
    const script = `head -c 500000 /dev/zero | raftkv cli set paged -; raftkv cli get paged | ${pager}; stty -a`;
    const program = machine.start(script, startInTerminal);
    await program.exited();
    expect(program.output()).toMatch(/ -echo /);
  });
});

it('writes all of a large value to a slow reader', async () => {
  const script = `head -c 1000000 /dev/zero | raftkv cli set large - >/dev/null; raftkv cli get large | { sleep 1; wc -c; }`;
  expect(await machine.run(script)).toEqual([0, '1000000\n']);
});

describe('the last error reaches a reader that is behind', () => {
  it('after a lock is lost', async () => {
    const holder = `sh -c 'echo $$ >pid; exec seq 100000'`;
    const [, output] = await machine.run(`raftkv lock --ttl 3 lock:lost -- ${holder} 2>&1 | {
      until [ -s pid ]; do sleep 0.05; done
      raftkv cli delete lock:lost
      while kill -0 $(cat pid) 2>/dev/null; do sleep 0.05; done
      sleep 1; tail -n 3
    }`);
    expect(output).toContain('LOCK_LOST');
  });

  it.each([
    ['cli --json --config missing get a 2>/dev/null', '"code":"CONFIG_NOT_FOUND"'],
    ['node --id 1 --config missing 2>&1', 'CONFIG_NOT_FOUND'],
  ])('from raftkv %s', async (command, error) => {
    const [, output] = await machine.run(`{ head -c 65536 /dev/zero; raftkv ${command}; } | { sleep 2; tail -c 500; }`);
    expect(output).toContain(error);
  });
});

it.runIf(HAS_TERMINAL)(
  'forwards SIGHUP to a script whose streams are redirected, also after the terminal has closed',
  async () => {
    machine.write(
      'service',
      `#!/bin/sh\ntrap 'echo reloaded' HUP\necho $PPID >pid\nwhile [ -e pid ]; do sleep 0.05; done`,
    );
    const script =
      'set -m; raftkv lock --forward-signal HUP lock:hup -- ./service >log 2>&1 </dev/null & until [ -e logout ]; do sleep 0.05; done';
    const program = machine.start(script, startInTerminal);
    await expect.poll(() => machine.read('pid')).toContain('\n');
    const pid = Number(machine.read('pid'));
    onTestFinished(() => void process.kill(pid, 'SIGKILL'));
    process.kill(pid, 'SIGHUP');
    await expect.poll(() => machine.read('log')).toBe('reloaded\n');
    machine.write('logout', '');
    await program.exited();
    process.kill(pid, 'SIGHUP');
    await expect.poll(() => machine.read('log')).toBe('reloaded\nreloaded\n');
  },
);

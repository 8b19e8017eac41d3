import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster } from '../../../support/cluster.ts';
import { platformHas } from '../../../support/platform.ts';
import { HAS_TERMINAL, startInTerminal, startPiped } from '../../../support/terminal.ts';

/** Signals the built `raftkv cli` in the middle of `delete --prefix`. */

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());
beforeEach(async () => {
  machine = new ApplicationMachine(cluster);
  machine.write('commands', 'set doomed:1 old\nset kept old\n');
  await machine.run('raftkv cli <commands');
});

/** Starts `raftkv` so that it receives `signal` as it sends its first deletion, however fast the machine is. */
function signaledRaftkv(signal: string): string {
  machine.write(
    'signal.cjs',
    `const { Socket } = require('node:net');
    const { write } = Socket.prototype;
    Socket.prototype.write = function (data, ...rest) {
      if (String(data).includes('md ')) process.kill(process.pid, '${signal}');
      return write.call(this, data, ...rest);
    };`,
  );
  return 'env NODE_OPTIONS="--require $PWD/signal.cjs" raftkv';
}

const readKept = async () => (await machine.run('raftkv cli get kept'))[1];

describe.runIf(platformHas('POSIX signals'))('a signal during delete --prefix', () => {
  it.each(['SIGINT', 'SIGTERM'])('ends a single command by %s, after the summary', async (signal) => {
    const command = machine.start(`exec ${signaledRaftkv(signal)} cli delete --prefix doomed: --yes`, startPiped);
    expect(await command.exited()).toBe(signal);
    expect(command.output()).toContain('deleted 1 item');
  });

  it('ends a script whose input is still open, and runs no later line', async () => {
    const script = machine.start(`exec ${signaledRaftkv('SIGINT')} cli`, startPiped);
    script.type('delete --prefix doomed: --yes\ndelete kept\n');
    await script.waitFor(/no further commands/);
    expect(await script.exited()).toBe('SIGINT');
    expect(script.output()).toContain('deleted 1 item');
    expect(await readKept()).toBe('old');
  });

  it.runIf(HAS_TERMINAL)('ends the interactive shell, and restores the terminal', async () => {
    const command = `XDG_STATE_HOME=$PWD ${signaledRaftkv('SIGTERM')} cli; echo "code $?"; stty -a`;
    const shell = machine.start(command, startInTerminal);
    await shell.waitFor(/\w> /);
    shell.type('delete --prefix doomed: --yes\rdelete kept\rexit\r');
    await shell.waitFor(/deleted 1 item[\s\S]*code 143[\s\S]* icanon/);
    expect(await readKept()).toBe('old');
  });
});

it.runIf(HAS_TERMINAL)('Ctrl-C at the question of a single command ends it by SIGINT', async () => {
  const command = machine.start('exec raftkv cli delete --prefix doomed:', startInTerminal);
  await command.waitFor(/\[y\/N\] /);
  command.interrupt();
  expect(await command.exited()).toBe(130);
  expect(command.output()).toContain('nothing was deleted');
});

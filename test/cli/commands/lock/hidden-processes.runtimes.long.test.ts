import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, it, onTestFinished } from 'vitest';
import { findProcess, listProcesses } from '../../../../src/cli/processes/process-table.ts';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster, until } from '../../../support/cluster.ts';

/** Runs `raftkv lock` in namespaces whose /proc does not show the command. */

const WITHOUT_CAPABILITIES = 'setpriv --bounding-set -all,+net_bind_service --inh-caps -all --securebits +noroot';
const SETTINGS = {
  // A process with a capability that its parent lacks is hidden from it. Group 0 would be exempt.
  hidepid: `unshare -m sh -c 'setcap cap_net_bind_service=+ep server && mount -t proc -o hidepid=2,gid=65534 proc /proc && exec ${WITHOUT_CAPABILITIES} ./run'`,
  'the /proc of another namespace': `unshare -pf sh -c './run; echo "exit $?."; exec sleep 600'`,
  'no /proc': `unshare -m sh -c 'mount -t tmpfs none /proc && exec ./run'`,
};
const canHide = spawnSync('sh', ['-c', 'command -v setcap && unshare -m mount -t proc proc /proc']).status === 0;
if (!canHide) console.warn('skipped: hiding processes needs root and setcap');

let cluster: Cluster;
let lockCount = 0;
beforeAll(async () => {
  if (canHide) cluster = await startCluster({ secure: true });
});
afterAll(() => cluster?.stop());

async function startHidden(setting: string, command: string) {
  const machine = new ApplicationMachine(cluster);
  const key = `lock:${++lockCount}`;
  const name = `${600_000_000 + process.pid}.${lockCount}`;
  machine.write(
    'run',
    `#!/bin/sh\nexec raftkv lock --ttl 600 --kill-after 600 ${key} -- ${command.replace('SERVER', `./server ${name}`)}`,
  );
  await machine.run('cp /bin/sleep server');
  const program = machine.start(`exec ${setting}`);
  const argumentsOf = (pid: number) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    } catch {
      return [];
    }
  };
  const find = (first: string) =>
    until(first, async () =>
      listProcesses().find(({ pid }) => argumentsOf(pid)[0] === first && argumentsOf(pid).join().includes(name)),
    );
  const [server, raftkv] = [(await find('./server')).pid, (await find('node')).pid];
  onTestFinished(() => {
    const init = setting.includes('-pf') ? listProcesses().filter(({ pid }) => pid === namespaceInit) : [];
    for (const { pid } of [...init, ...[findProcess(server) ?? []].flat()]) process.kill(pid, 'SIGKILL');
  });
  const namespaceInit = findProcess(raftkv)?.parentPid;
  const gone = () => until('the server to exit', async () => !findProcess(server) || undefined);
  return { program, key, raftkv, gone };
}

describe.runIf(canHide).each(Object.entries(SETTINGS))('with %s, the command is stopped', (_, setting) => {
  it.each(['SERVER', `sh -c 'SERVER; exit'`])('at SIGTERM, with a warning (%s)', async (command) => {
    const { program, raftkv, gone } = await startHidden(setting, command);
    process.kill(raftkv, 'SIGTERM');
    await gone();
    await program.waitFor(/\/proc does not show all/);
  });

  it('if the lock is deleted', async () => {
    const { key, gone } = await startHidden(setting, 'SERVER');
    await cluster.command('cli', 'delete', key);
    await gone();
  });

  it('if raftkv is killed', async () => {
    const { raftkv, gone } = await startHidden(setting, `sh -c 'SERVER; exit'`);
    process.kill(raftkv, 'SIGKILL');
    await gone();
  });
});

it.runIf(canHide)('warns of a hidden daemon that it cannot stop', async () => {
  const { program } = await startHidden(SETTINGS.hidepid, `sh -c 'setsid SERVER >/dev/null 2>&1 & read line'`);
  program.type('\n');
  await program.waitFor(/is still running/);
});

import { expect, it, onTestFinished } from 'vitest';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { type Machines, machinesSkipReason, startMachines } from '../support/machines/machines.ts';

const skipReason = machinesSkipReason();
if (skipReason !== '') console.warn(`skipped: install.sh (${skipReason})`);

/** Defines `stub PATH SCRIPT`, which installs a command. */
const STUB = `stub() { printf '#!/bin/sh\\n%s\\n' "$2" > stub; sudo install -D -m 755 stub $1; }`;

async function startVault(): Promise<Machines> {
  const machines = await startMachines(['vault']);
  onTestFinished(() => machines.stop());
  const out = machines.homePath('vault', 'shop');
  await runCommandInProcess(['init', '--production', '--out', out, '--hosts', 'a', '--archiver', 'vault']);
  return machines;
}

it.skipIf(skipReason !== '').each(['/usr/local/bin', '/var/npm/bin'])(
  'after install.sh, sudo finds a raftkv in %s, which its PATH lacks',
  async (directory) => {
    const machines = await startVault();
    await machines.run('vault', `${STUB}; stub ${directory}/raftkv 'echo found'`);
    await expect(machines.run('vault', 'sudo raftkv')).rejects.toThrow('exited with 127');
    await machines.run('vault', 'for run in 1 2; do sudo sh shop/machines/vault/install.sh; done');
    expect(await machines.run('vault', 'sudo raftkv')).toBe('found\n');
  },
);

it.skipIf(skipReason !== '')('install.sh fails if the archiver exits right after starting', async () => {
  const machines = await startVault();
  // The archiver exits when install.sh starts to wait for it, so the outcome does not depend on timing.
  const script = `${STUB}
    stub /var/npm/bin/raftkv 'exec /bin/sleep 600'
    stub /var/stubs/sleep 'case $1 in 0.*) /bin/sleep $1 ;; *) systemctl stop raftkv-archiver ;; esac'
    sudo env PATH=/var/stubs:$PATH sh shop/machines/vault/install.sh --start`;
  await expect(machines.run('vault', script)).rejects.toThrow('raftkv-archiver exited after starting');
});

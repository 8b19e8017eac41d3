import { expect, it, onTestFinished } from 'vitest';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { machinesSkipReason, startMachines } from '../support/machines/machines.ts';

const skipReason = machinesSkipReason();
if (skipReason !== '') console.warn(`skipped: install.sh (${skipReason})`);

it.skipIf(skipReason !== '')('install.sh fails if the archiver exits right after starting', async () => {
  const machines = await startMachines(['vault']);
  onTestFinished(() => machines.stop());
  const out = machines.homePath('vault', 'shop');
  await runCommandInProcess(['init', '--production', '--out', out, '--hosts', 'a', '--archiver', 'vault']);
  // The archiver exits when install.sh starts to wait for it, so the outcome does not depend on timing.
  const script = `sudo mkdir -p /var/npm/bin
    stub() { printf '#!/bin/sh\\n%s\\n' "$2" | sudo tee /var/npm/bin/$1; sudo chmod 755 /var/npm/bin/$1; }
    stub raftkv 'exec /bin/sleep 600'
    stub sleep 'case $1 in 0.*) /bin/sleep $1 ;; *) systemctl stop raftkv-archiver ;; esac'
    sudo sh shop/machines/vault/install.sh --start`;
  await expect(machines.run('vault', script)).rejects.toThrow('raftkv-archiver exited after starting');
});

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { raftkv } from './commands.ts';
import { cutAfter, Drive, type Report, runControl, sh } from './drive.ts';

/** Runs install.sh with /etc, /var/lib and npm's prefix on a drive. systemctl is a stub, and the package is tiny. */

const PREPARE = `mkdir -p tools package/bin machine/etc/systemd/system machine/lib machine/npm
  printf 'root:x:0:0::/:\\nraftkv:x:999:999::/:\\n' > machine/etc/passwd
  printf 'root:x:0:\\nraftkv:x:999:\\n' > machine/etc/group
  ln -s "$1" "$(command -v npm)" "$PWD/machine/npm/bin/raftkv" tools
  echo '{ "name": "raftkv", "version": "1.0.0", "bin": "bin/raftkv.js" }' > package/package.json
  echo '#!/bin/sh' > package/bin/raftkv.js
  tar -czf shop/machines/a/raftkv.tgz package`;

/** The real /usr is read-only, so that the script cannot change this machine. */
const INSTALL = `mount --rbind /usr /usr; mount -o remount,bind,ro /usr
  mount --bind tools /usr/local/sbin; mount --bind machine/lib /var/lib; mount --bind machine/etc /etc
  exec env -i HOME="$PWD" TMPDIR="$PWD" PATH=/usr/local/sbin:/usr/sbin:/usr/bin npm_config_prefix="$PWD/machine/npm" \\
    sh shop/machines/a/install.sh`;

const stub = (name: string, script: string) =>
  writeFileSync(`tools/${name}`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
const install = () => sh('exec unshare --mount sh -ec "$1"', INSTALL);

function changeAndInstall(change: string): void {
  raftkv('shop', `bundle ${change}`);
  install();
}

export async function cutInstaller(fileSystem: string): Promise<Report> {
  const drive = new Drive(resolve('machine'), fileSystem);
  raftkv('.', 'init --production --hosts a --out shop');
  sh(PREPARE, process.execPath);
  stub('systemctl', '[ "$1" != is-active ]');
  const outcomes = [await cutAfter(drive, 'installation', install)];
  rmSync('shop/machines/a/raftkv.tgz');

  const rotate = () => changeAndInstall('--new-password app');
  stub('mv', '/usr/bin/mv "$@"; case "$*" in *users.txt) kill -KILL $PPID ;; esac');
  outcomes.push(await cutAfter(drive, 'update, killed', () => assert.throws(rotate, { signal: 'SIGKILL' }), true));
  rmSync('tools/mv');
  // As if the machine had run the archiver before it got a node.
  sh('cp shop/certs/admin.key machine/etc/raftkv/certs; sync -f machine');
  outcomes.push(await cutAfter(drive, 'update that removes a key', () => changeAndInstall('--archiver vault')));

  stub('sync', '');
  return { outcomes, control: await runControl(() => cutAfter(drive, 'update', rotate)) };
}

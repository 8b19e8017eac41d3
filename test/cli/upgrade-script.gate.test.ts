import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { markedBlocks } from '../hosts/story.ts';
import { platformHas } from '../support/platform.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-upgrade-script-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

describe.runIf(platformHas('file modes'))("the upgrade guide's script", () => {
  it.each([
    { failing: 'nothing', output: 'backup-1 db-1 db-2 db-3 status=0' },
    { failing: 'ssh db-2', output: 'backup-1 db-1 status=7' },
    { failing: 'scp raftkv-VERSION.tgz db-1:', output: 'backup-1 status=7' },
    { failing: 'sudo', output: 'status=7' },
    { failing: 'raftkv', output: 'status=7' },
  ])('stops and reports it if $failing fails, and leaves the shell open', ({ failing, output }) => {
    for (const name of ['sudo', 'scp', 'ssh', 'raftkv']) {
      const stub = `#!/bin/sh\ncase "${name} $*" in "${failing}"*) exit 7 ;; ssh*) printf '%s ' "$1" ;; esac\n`;
      writeFileSync(join(folder, name), stub, { mode: 0o700 });
    }
    const input = `${markedBlocks('production', 'upgrading', 'Upgrade without push.sh').join('\n')}\nprintf status=$?\n`;
    expect(spawnSync('/bin/sh', { input, cwd: folder, env: { PATH: folder }, encoding: 'utf8' }).stdout).toBe(output);
  });
});

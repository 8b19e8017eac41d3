import { spawnSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { NAMESPACES, scenarioRunner } from '../support/namespaces.ts';
import type { Report } from './drive.ts';

/** How often the nodes lose power on each file system. Far more than 25 cuts would fill their drives. */
const CUTS = Number(process.env['POWER_CUTS'] ?? 2);
/** Generous enough that it expires only if a scenario hangs. */
const TIMEOUT_MS = 300_000 + CUTS * 30_000;

const run = scenarioRunner(NAMESPACES, join(import.meta.dirname, 'power-world.ts'), TIMEOUT_MS);

function canMount(fileSystem: string): boolean {
  const script = `ip link set lo up; mount -t tmpfs raftkv-test "$0"; cd "$0"; mkdir drive
    truncate -s 400M image; mkfs.${fileSystem} -q image; mount -o loop image drive`;
  if (spawnSync('unshare', [...NAMESPACES, 'sh', '-ec', script, tmpdir()]).status === 0) return true;
  console.warn(`skipped: power cuts on ${fileSystem} (needs root, loop devices, ip and mkfs.${fileSystem})`);
  return false;
}

describe.each(['xfs', 'ext4'])('a power cut on %s', { timeout: 2 * TIMEOUT_MS }, (fileSystem) => {
  it.runIf(canMount(fileSystem)).each(['nodes', 'commands', 'install.sh'])(
    'loses nothing that %s wrote, unless syncs are disabled',
    async (scenario) => {
      const { outcomes, control }: Report = await run(scenario, fileSystem, String(CUTS));
      expect(outcomes.filter(({ checked, lost }) => checked === 0 || lost > 0)).toEqual([]);
      expect(control.lost).toBeGreaterThan(0);
    },
  );
});

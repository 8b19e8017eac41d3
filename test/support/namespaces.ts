/** Runs a test scenario in private Linux namespaces, so that its processes, mounts and network end with it. */
import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

export const NAMESPACES = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
const TSX = resolve(import.meta.dirname, '../../node_modules/.bin/tsx');

/** Returns the options of `unshare` under which `command` succeeds, if any. Users other than root need `--user`. */
export function findUnshareOptions(command: readonly string[]): readonly string[] | undefined {
  return [NAMESPACES, ['--user', '--map-root-user', ...NAMESPACES]].find(
    (options) => spawnSync('unshare', [...options, ...command]).status === 0,
  );
}

/** Returns a function that runs `script SCENARIO TEMPORARY_DIRECTORY ...args` and parses the JSON that it prints. */
export function scenarioRunner(unshareOptions: readonly string[] | undefined, script: string, timeoutMs: number) {
  return async (scenario: string, ...args: string[]) => {
    const directory = mkdtempSync(join(tmpdir(), 'raftkv-scenario-'));
    const command = [...(unshareOptions ?? []), TSX, script, scenario, directory, ...args];
    // tsx names a socket in TMPDIR after its pid, which is 1 in every namespace, so scenarios cannot share a TMPDIR.
    const options = { env: { ...process.env, TMPDIR: directory }, timeout: timeoutMs, maxBuffer: 2 ** 28 };
    try {
      // `unshare --fork` ignores SIGTERM, so the default signal would not end a scenario that hangs.
      const { stdout } = await promisify(execFile)('unshare', command, { ...options, killSignal: 'SIGKILL' });
      console.log(`${scenario}: ${stdout.trim()}`);
      return JSON.parse(stdout);
    } finally {
      rmSync(directory, { recursive: true });
    }
  };
}

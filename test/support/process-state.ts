import { constants } from 'node:os';
import { systemClock } from '../../src/base/clock.ts';
import { thisPlatform } from '../../src/base/platform.ts';
import { supportedVersions } from '../../src/base/versions.ts';
import { processInvocation } from '../../src/cli/terminal/invocation.ts';
import { largeTable } from '../../src/kv/client-sessions/table.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';

/** `exit` is left out, because test helpers register their cleanups for it once per process. */
const EVENTS = [...Object.keys(constants.signals), 'uncaughtException', 'unhandledRejection', 'warning'];

/**
 * Records the process-wide state that tests change. Returns a function that names the parts that have changed since.
 */
export function watchProcessState(): () => string[] {
  const before = readState();
  return () => {
    const after = readState();
    return [...new Set([...before.keys(), ...after.keys()])].filter((name) => before.get(name) !== after.get(name));
  };
}

function readState(): Map<string, unknown> {
  const { env, exitCode, argv, platform, stdin, stdout, stderr } = process;
  const groups: Record<string, object> = {
    process: { cwd: process.cwd(), umask: process.umask(), exitCode, argv: argv.join(' '), platform },
    'process.env': env,
    'process.listeners': Object.fromEntries(EVENTS.map((event) => [event, process.listenerCount(event)])),
    'process.stdin': { isTTY: stdin.isTTY },
    'process.stdout': { isTTY: stdout.isTTY, columns: stdout.columns, write: stdout.write },
    'process.stderr': { isTTY: stderr.isTTY, columns: stderr.columns, write: stderr.write },
    globalThis: { Date, setTimeout, setInterval, setImmediate, performance },
    Date: { now: Date.now },
    invocation: processInvocation(),
    systemClock,
    thisPlatform,
    supportedVersions,
    largeTable,
    fileDisk,
  };
  return new Map(
    Object.entries(groups).flatMap(([group, members]) =>
      Object.entries(members).map(([name, value]) => [`${group}.${name}`, value] as const),
    ),
  );
}

import { readdirSync, readlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import fc from 'fast-check';
import { afterAll, expect, vi } from 'vitest';
import { setHashSecret } from '../src/kv/records/key-hash.ts';
import './support/buffer-equality.ts';
import { watchProcessState } from './support/process-state.ts';
import { SEED } from './support/seed.ts';

fc.configureGlobal({ seed: SEED });

// A node that an earlier file ran in this process has set a random secret, which decides the order of a store's items.
setHashSecret({ first: 0, second: 0 });

const listChanges = watchProcessState();

/** Fails the file that changes the process, instead of whichever file happens to run next in the same worker. */
afterAll(() => {
  // These have a process of their own.
  if (expect.getState().testPath?.endsWith('.long.test.ts')) return;
  // vitest restores the last test's spies too, but only after this hook.
  vi.restoreAllMocks();
  const changes = listChanges();
  if (changes.length > 0) throw new Error(`this file has not restored: ${changes.join(', ')}`);
});

/**
 * vitest runs this for every test file. It fails a file that leaves
 * something behind, because files share their worker processes:
 *
 * - a loop such as `while (!condition) await nextTurn()` that nothing waits
 *   for any more would take a processor until the last file has ended;
 * - an open file may still be written to while its folder is removed, which then fails now and then;
 * - a server, a connection, a process or a timer goes on with what its test has taken down.
 */
const LOOKS_MAX = 100;
const LOOK_AGAIN_MS = 10;
const RESOURCES = ['Immediate', 'TCPServerWrap', 'TCPSocketWrap', 'ProcessWrap', 'Timeout'];

/** By an earlier file, which has failed for it. */
const openBefore = openNow();

afterAll(async () => {
  for (let looks = 0; ; looks++) {
    const left = openNow();
    for (const each of openBefore) if (left.includes(each)) left.splice(left.indexOf(each), 1);
    if (left.length === 0) return;
    if (looks === LOOKS_MAX) throw new Error(`this file has left open: ${left.join(', ')}`);
    await setTimeout(LOOK_AGAIN_MS);
  }
});

/** What keeps this process busy, and the temporary files that it has open. */
function openNow(): string[] {
  return [...process.getActiveResourcesInfo().filter((kind) => RESOURCES.includes(kind)), ...openFiles()];
}

/** None where the system does not tell. */
function openFiles(): string[] {
  if (process.platform !== 'linux') return [];
  return readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      const path = readlinkSync(`/proc/self/fd/${descriptor}`);
      return path.startsWith(tmpdir()) ? [path] : [];
    } catch {
      // It was that of the folder itself.
      return [];
    }
  });
}

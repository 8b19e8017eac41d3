import { spawnSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { listProcesses, listWithPs } from '../../../src/cli/processes/process-table.ts';

/** BusyBox's `ps` has no `lstart`. Linux does not need it, because it has /proc. */
const hasPs = process.platform !== 'win32' && spawnSync('/bin/ps', ['-A', '-o', 'lstart=']).status === 0;
const canList = hasPs || process.platform === 'linux';

it.for([listProcesses, listWithPs])('%o reports names, parents, age and variables', (list, { skip }) => {
  skip(list === listWithPs ? !hasPs : !canList, 'no suitable ps on this machine');
  const table = list();
  const [own, parent] = [process.pid, process.ppid].map((pid) => table.find((entry) => entry.pid === pid));
  expect(own?.name).toMatch(/\w/);
  expect(own?.parentPid).toBe(process.ppid);
  expect(own?.startedAt).toBeGreaterThanOrEqual(parent?.startedAt ?? Number.NaN);
  expect(own?.readEnvironment().includes('PATH=')).toBe(true);
});

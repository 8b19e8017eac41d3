import { existsSync } from 'node:fs';
import { expect, it } from 'vitest';
import { listProcesses, listWithPs } from '../../../src/cli/processes/process-table.ts';

it.runIf(existsSync('/bin/ps')).each([listProcesses, listWithPs])('%o reports parents, age and variables', (list) => {
  const table = list();
  const [own, parent] = [process.pid, process.ppid].map((pid) => table.find((entry) => entry.pid === pid));
  expect(own?.parentPid).toBe(process.ppid);
  expect(own?.startedAt).toBeGreaterThanOrEqual(parent?.startedAt ?? Number.NaN);
  expect(own?.readEnvironment().includes('PATH=')).toBe(true);
});

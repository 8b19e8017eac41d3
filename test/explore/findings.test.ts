import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { programOf } from '../sim/comparison/program.ts';
import { FIXED, type Finding, KNOWN, listFindings, OPEN, readFinding, saveFinding } from './findings.ts';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-findings-'));
afterAll(() => rmSync(folder, { recursive: true }));

const findingOf = (seed: number): Finding => ({
  ...{ explorer: 'clients', problem: 'a call fails', foundIn: '0.6.0', against: ['0.5.0'] },
  program: programOf(seed),
});

it('a generated program is read as it was saved', () => {
  for (let seed = 1; seed <= 100; seed++)
    expect(readFinding(saveFinding(folder, 'finding', findingOf(seed)))).toEqual(findingOf(seed));
});

it('every saved finding can still be read', () => {
  expect([OPEN, KNOWN, FIXED].flatMap(listFindings).map(readFinding)).not.toEqual([]);
});

it('a saved program that lacks a field is rejected, instead of running as another program', () => {
  const path = join(folder, 'incomplete.json');
  writeFileSync(path, JSON.stringify(findingOf(1)).replace('"timeoutMs"', '"timeout"'));
  expect(() => readFinding(path)).toThrow(/incomplete\.json is not a saved finding.*timeoutMs/s);
});

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { programOf } from '../sim/comparison/program.ts';
import { fleetOf } from '../sim/fleets/fleet.ts';
import { FIXED, type Finding, isKnown, KNOWN, listFindings, OPEN, readFinding, saveFinding } from './findings.ts';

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

it('a seed is known only while it generates the saved program or fleet', () => {
  const known = join(folder, 'known');
  saveFinding(known, 'clients-1', findingOf(1));
  saveFinding(known, 'fleets-1', { explorer: 'fleets', problem: 'starves', foundIn: '1.0.0', fleet: fleetOf(1) });
  const generated = [programOf(1), fleetOf(1), { ...programOf(1), timeoutMs: 1 }, fleetOf(2)];
  expect(generated.map((each) => isKnown(each, known))).toEqual([true, true, false, false]);
});

it('every saved finding can still be read', () => {
  expect([OPEN, KNOWN, FIXED].flatMap(listFindings).map(readFinding)).not.toEqual([]);
});

it('a saved program that lacks a field is rejected, instead of running as another program', () => {
  const path = join(folder, 'incomplete.json');
  writeFileSync(path, JSON.stringify(findingOf(1)).replace('"timeoutMs"', '"timeout"'));
  expect(() => readFinding(path)).toThrow(/incomplete\.json is not a saved finding.*timeoutMs/s);
});

import { expect, it } from 'vitest';
import { Random } from '../../support/random.ts';
import { confirmFindings } from './schedules.ts';

const TRIALS = 4_000;

/** The share of programs that are reported, if each run of the two clients fails with these probabilities. */
function shareReported(candidate: number, reference: number): number {
  const random = new Random(1, 1);
  const findings = (isWorse: boolean) => new Map(isWorse ? [['failure', 'fails']] : []);
  const contest = () => {
    const [ours, theirs] = [random.chance(candidate), random.chance(reference)];
    return [findings(ours && !theirs), findings(theirs && !ours)] as const;
  };
  return Array.from({ length: TRIALS }, () => confirmFindings(contest)).filter(({ size }) => size > 0).length / TRIALS;
}

it('reports a program that newly fails one run in three nearly whenever its first run fails', () => {
  expect(shareReported(1 / 3, 0)).toBeGreaterThan(0.28);
});

it.each([0.1, 0.5, 0.9])('rarely reports a program that fails %d of its runs with both clients', (share) => {
  expect(shareReported(share, share)).toBeLessThan(0.001);
});

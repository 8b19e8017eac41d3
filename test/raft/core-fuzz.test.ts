import { describe, expect, it } from 'vitest';
import { runSeed } from './fuzz-run.ts';

/** To print the full trace of one seed: `RAFT_FUZZ_SEED=123 npx vitest run test/raft/core-fuzz.test.ts`. */
const oneSeed = process.env['RAFT_FUZZ_SEED'];

if (oneSeed === undefined) {
  describe('a seed', () => {
    it('reproduces the same run', () => {
      const runs = [1, 2].map(() => {
        const trace: string[] = [];
        runSeed(1, (line) => trace.push(line));
        return trace;
      });
      expect(runs[0]?.length).toBeGreaterThan(100);
      expect(runs[0]).toEqual(runs[1]);
    });
  });
} else {
  it(`holds all invariants, seed ${oneSeed}`, () => {
    const { committed } = runSeed(Number(oneSeed), (line) => process.stdout.write(`${line}\n`));
    expect(committed).toBeGreaterThan(0);
  });
}

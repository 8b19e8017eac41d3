/**
 * A sweep repeats a test with many seeds, positions or generated inputs. By default a tenth of each sweep runs, which
 * is enough to catch a broken invariant. `SWEEPS=whole` runs all of it, to find rare combinations.
 */
export const SWEEP_STRIDE = process.env['SWEEPS'] === 'whole' ? 1 : 10;

/** How many of `count` seeds or inputs this run uses. */
export const sampleOf = (count: number): number => Math.ceil(count / SWEEP_STRIDE);

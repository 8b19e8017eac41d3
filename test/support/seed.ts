/**
 * The seed of every test that generates its input or faults. It is fixed, so that a commit always gets the same
 * verdict. `npm run explore` sets `RAFTKV_SEED` to try others.
 */
export const SEED = Number(process.env['RAFTKV_SEED'] ?? 1);

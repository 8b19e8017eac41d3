import * as inMixedProject from './older.ts';
import * as newer from './program.ts';

/** The versions that simulated nodes run. */
export type Program = typeof newer;

/** Null if all nodes run the same version. */
export const older: Program | null = inMixedProject.older;

export { newer };

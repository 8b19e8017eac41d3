import * as newer from './binary.ts';
import * as inMixedProject from './older.ts';

/** The versions that simulated nodes run. */
export type Binary = typeof newer;

/** Null if all nodes run the same version. */
export const older: Binary | null = inMixedProject.older;

export { newer };

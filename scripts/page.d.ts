import type { BuildOptions } from 'esbuild';

/** For the tests. */
export function buildLessons(file: string): Promise<string[]>;
export function playerOptions(): BuildOptions;

import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { nextRelease } from '../releases/next.ts';
import type { Change } from './mutants/mutant.ts';
import { changed, copyProject, root, writeSources } from './mutants/patched.ts';

/** Planted bugs for a mixed-version project. */
interface MixedFaults {
  /** Bugs that both versions have. */
  readonly both?: readonly Change[];
  readonly newer?: readonly Change[];
}

/** The compiler treats the classes of the two versions as different types. */
const OLDER = `import * as binary from '../../older/test/sim/binary.ts';

export const older = binary as unknown as typeof import('./binary.ts');
`;

/**
 * Creates a copy of this project in which the simulator runs mixed-version clusters (docs/internals/formats.md):
 *
 * ```
 *   src/              the next release. The checks use it too, because it understands both versions' formats
 *   test/sim/         the simulator
 *   older/src/        the current source
 *   older/test/sim/   binary.ts, through which a simulated node runs the current source
 * ```
 */
export function writeMixedProject(folder: string, { both = [], newer = [] }: MixedFaults = {}): void {
  copyProject(folder, changed('the newer version', [...both, ...nextRelease, ...newer]));
  const older = join(folder, 'older');
  cpSync(join(root, 'src'), join(older, 'src'), { recursive: true });
  writeSources(older, changed('the older version', both));
  mkdirSync(join(older, 'test/sim'), { recursive: true });
  for (const file of ['binary.ts', 'client-port.ts']) {
    const text = readFileSync(join(root, 'test/sim', file), 'utf8');
    // Use the simulator's types, which describe only one version.
    writeFileSync(join(older, 'test/sim', file), `// @ts-nocheck\n${text}`);
  }
  writeFileSync(join(folder, 'test/sim/older.ts'), OLDER);
  // Share the error classes, so that the simulator recognizes errors from both versions.
  writeFileSync(join(older, 'src/base/errors.ts'), "export * from '../../../src/base/errors.ts';\n");
}

import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { nextRelease } from '../releases/next.ts';
import type { Change } from './mutants/mutant.ts';
import { changed, copyProject, root, writeSources } from './mutants/patched.ts';

/** Deliberate faults of a mixed project. */
interface MixedFaults {
  /** The newer program has them, too. */
  readonly both?: readonly Change[];
  readonly newer?: readonly Change[];
}

/** The classes of the two programs are different ones for the compiler. */
const OLDER = `import * as program from '../../older/test/sim/program.ts';

export const older = program as unknown as typeof import('./program.ts');
`;

/**
 * Makes a copy of this project in which the simulator runs clusters of two programs (docs/internals/formats.md):
 *
 * ```
 *   src/              the next release. The checks use it, too, because it understands what both say
 *   test/sim/         the simulator
 *   older/src/        the present source
 *   older/test/sim/   program.ts, through which a simulated node runs it
 * ```
 */
export function writeMixedProject(folder: string, { both = [], newer = [] }: MixedFaults = {}): void {
  copyProject(folder, changed('the newer program', [...both, ...nextRelease, ...newer]));
  const older = join(folder, 'older');
  cpSync(join(root, 'src'), join(older, 'src'), { recursive: true });
  writeSources(older, changed('the older program', both));
  mkdirSync(join(older, 'test/sim'), { recursive: true });
  for (const file of ['program.ts', 'client-door.ts']) {
    const text = readFileSync(join(root, 'test/sim', file), 'utf8');
    // Its types are those of the simulator, which knows only one program.
    writeFileSync(join(older, 'test/sim', file), `// @ts-nocheck\n${text}`);
  }
  writeFileSync(join(folder, 'test/sim/older.ts'), OLDER);
  // So that the simulator recognizes the errors of both.
  writeFileSync(join(older, 'src/base/errors.ts'), "export * from '../../../src/base/errors.ts';\n");
}

/**
 * The findings of exploration, one JSON file each. Those in `open/` block a release (`triage.ts`). The gate checks that
 * those in `known/` get no worse, and that those in `fixed/` do not return.
 *
 * A seed alone would change its meaning with the generator. So a finding holds its whole program or fleet. The other
 * simulators decide as they run, and so their findings name the commit whose `test/` to use.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { programSchema } from '../sim/comparison/program-schema.ts';
import { fleetSchema } from '../sim/fleets/fleet.ts';

export const OPEN = join(import.meta.dirname, 'open');
export const KNOWN = join(import.meta.dirname, 'known');
export const FIXED = join(import.meta.dirname, 'fixed');

const common = {
  problem: z.string(),
  /** The commit or release that has the problem. */
  foundIn: z.string(),
};

const findingSchema = z.discriminatedUnion('explorer', [
  z.strictObject({ explorer: z.literal('clients'), ...common, against: z.array(z.string()), program: programSchema }),
  z.strictObject({ explorer: z.literal('fleets'), ...common, fleet: fleetSchema }),
  z.strictObject({ explorer: z.enum(['cluster', 'mixed', 'applications', 'retries']), ...common, seed: z.int() }),
  z.strictObject({ explorer: z.literal('tests'), ...common, seed: z.int(), file: z.string() }),
]);

export type Finding = z.infer<typeof findingSchema>;

/** A message ends with a description of the program or fleet. */
export const withoutPseudocode = (message: string) => message.split('\n//')[0] ?? message;

/** Returns the paths of the findings in `folder`, which Git drops when it is empty. */
export function listFindings(folder: string): string[] {
  const names = existsSync(folder) ? readdirSync(folder) : [];
  return names
    .filter((name) => name.endsWith('.json'))
    .sort()
    .map((name) => join(folder, name));
}

export function readFinding(path: string): Finding {
  try {
    return findingSchema.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch (error) {
    throw new Error(`${path} is not a saved finding: ${error instanceof z.ZodError ? z.prettifyError(error) : error}`);
  }
}

/** Returns the path of the new file. */
export function saveFinding(folder: string, name: string, finding: Finding): string {
  const path = join(folder, `${name}.json`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(path, `${JSON.stringify(finding, (_, value) => (value === Infinity ? 'Infinity' : value), 2)}\n`);
  return path;
}

import { expect, vi } from 'vitest';
import { warnedSubjects } from '../../src/client/arguments.ts';

/** Collects the process warnings from now on, as if none had been emitted before. */
export function recordWarnings(): string[] {
  const warnings: string[] = [];
  warnedSubjects.clear();
  vi.spyOn(process, 'emitWarning').mockImplementation((warning) => void warnings.push(String(warning)));
  return warnings;
}

/**
 * Checks that every function of `object` is listed, and warns once about a surplus argument, but not without one.
 * @param namesByCount the names of the functions that take this many arguments, separated by spaces
 * @param filler passed for every argument. The default makes most calls fail before they have any effect
 */
export async function expectArgumentCounts(
  object: object,
  namesByCount: Readonly<Record<number, string>>,
  filler: unknown = { unknown: undefined },
): Promise<void> {
  const counts = new Map(
    Object.entries(namesByCount).flatMap(([count, names]) => names.split(' ').map((name) => [name, Number(count)])),
  );
  const isMethod = (name: string) => name !== 'constructor' && typeof Reflect.get(object, name) === 'function';
  const methods = Object.getOwnPropertyNames(object).filter(isMethod);
  expect([...methods].sort()).toEqual([...counts.keys()].sort());
  for (const name of methods) {
    const count = counts.get(name) ?? 0;
    const warnings = recordWarnings();
    const call = async (length: number) => Reflect.get(object, name).apply(object, Array(length).fill(filler));
    await Promise.allSettled([call(count)]);
    expect(warnings, name).toEqual([]);
    await Promise.allSettled([call(count + 1), call(count + 1)]);
    expect(warnings, name).toEqual([expect.stringContaining(`ignores argument ${count + 1}`)]);
  }
}

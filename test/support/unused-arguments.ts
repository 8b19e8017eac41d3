import { expect } from 'vitest';

/**
 * Checks that every function of `object` is listed, and refuses a surplus argument, but not its last one.
 * @param namesByCount the names of the functions that take this many arguments, separated by spaces. Those under
 * `cleanup` are not called
 * @param filler passed for every argument but the surplus one. The default makes most calls fail before they have any
 * effect
 */
export async function expectArgumentCounts(
  object: object,
  namesByCount: Readonly<Record<number, string>> & { readonly cleanup?: string },
  filler: unknown = { unknown: undefined },
): Promise<void> {
  const counts = new Map(
    Object.entries(namesByCount).flatMap(([count, names]) => names.split(' ').map((name) => [name, count])),
  );
  const isMethod = (name: string) => name !== 'constructor' && typeof Reflect.get(object, name) === 'function';
  const methods = Object.getOwnPropertyNames(object).filter(isMethod);
  expect([...methods].sort()).toEqual([...counts.keys()].sort());
  for (const name of methods.filter((each) => counts.get(each) !== 'cleanup')) {
    const args = Array(Number(counts.get(name))).fill(filler);
    const call = async (...surplus: unknown[]) => Reflect.get(object, name).call(object, ...args, ...surplus);
    expect(await call().then(() => '', String), name).not.toContain('cannot use argument');
    await expect(call({ signal: AbortSignal.abort() }), name).rejects.toMatchObject({
      code: 'REQUEST_INVALID',
      message: expect.stringContaining(`cannot use argument ${args.length + 1}`),
    });
  }
}

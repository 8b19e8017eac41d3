import { constants } from 'node:os';
import { getSystemErrorMap } from 'node:util';

const KNOWN = getSystemErrorMap();

/** Returns the error that `node:fs` reports if `syscall` fails with `name`. Its `code` is not always that name. */
export function systemError(name: string, syscall: string, path?: string): NodeJS.ErrnoException {
  const number: number | undefined = Reflect.get(constants.errno, name);
  const errno = [...KNOWN].find(([, [known]]) => known === name)?.[0] ?? (number === undefined ? undefined : -number);
  if (errno === undefined) throw new Error(`this system has no error ${name}`);
  const unknown = `Unknown system error ${errno}`;
  const [code, text] = KNOWN.get(errno) ?? [unknown, unknown];
  const message = `${code}: ${text}, ${syscall}${path === undefined ? '' : ` '${path}'`}`;
  return Object.assign(new Error(message), { errno, code, syscall, ...(path !== undefined && { path }) });
}

/** What an exhausted quota fails with. Windows has no EDQUOT, and reports a full disk instead. */
export const QUOTA_EXCEEDED = 'EDQUOT' in constants.errno ? 'EDQUOT' : 'ENOSPC';

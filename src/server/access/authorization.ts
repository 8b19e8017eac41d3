import { CommandReader } from '../../kv/operations/command-reader.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import { PROBE_KEY } from '../../requests/probe-key.ts';
import { EMPTY_REPLY, type ListingRequest, type Request } from '../../requests/request.ts';
import type { MissingPermission } from './denials.ts';
import type { Grants } from './grants.ts';

/**
 * Compares a request with its user's grants, as the columns `permission` and `keys` of the command table prescribe.
 * The result depends only on the request and the grants, never on the store, so a denial reveals nothing. Keys are
 * checked as the parser has decoded them, and a permitted request allocates nothing.
 */

const SPACE = 0x20;

type KeyAccess = 'read' | 'write';

/**
 * Returns null if the grants allow the request. Two reads are replaced instead of denied: see `Command.metaPeek` and
 * `Command.probe`.
 * @param input the buffer that the request's ranges refer to
 */
export function authorize(request: Request, input: Buffer, grants: Grants): MissingPermission | null {
  const { permission } = commandSpecOf(request.command);
  switch (permission) {
    case 'none':
      return null;
    case 'write':
      return checkKeys(request, input, grants, 'write');
    case 'read': {
      const missing = checkKeys(request, input, grants, 'read');
      if (missing === null || !isHealthProbe(request, input)) return missing;
      request.command = Command.probe;
      return null;
    }
    case 'readOrWrite':
      if (grants.write.covers(request.decodedKey ?? input, request.keyStart, request.keyEnd)) return null;
      if (grants.isEnforced) request.command = Command.metaPeek;
      return checkKeys(request, input, grants, 'read');
    case 'anyWrite':
      return grants.write.prefixes.length > 0 ? null : { permission: 'write', target: 'a session' };
    case 'perCommand':
      return checkTransaction(input.subarray(request.valueStart, request.valueEnd), request.subject, grants);
    case 'flush':
      return grants.flush ? null : { permission, target: 'flush_all' };
    case 'admin':
      return grants.admin ? null : { permission, target: 'changing the statistics' };
  }
}

function isHealthProbe(request: Request, input: Buffer): boolean {
  return request.command === Command.get && !request.hasMoreKeys && request.key(input) === PROBE_KEY;
}

function checkKeys(request: Request, input: Buffer, grants: Grants, access: KeyAccess): MissingPermission | null {
  const { keys } = commandSpecOf(request.command);
  if (keys === 'many' && request.hasMoreKeys) return checkKeyList(request, input, grants, access);
  if (keys === 'one' || keys === 'many') {
    return checkKey(request.decodedKey ?? input, request.keyStart, request.keyEnd, grants, access);
  }
  return checkSelection(keys === 'prefix' ? request.listing : null, grants, access);
}

function checkKeyList(request: Request, input: Buffer, grants: Grants, access: KeyAccess): MissingPermission | null {
  const { keysEnd } = request;
  for (let start = request.keyStart, end = start; start < keysEnd; start = ++end) {
    while (end < keysEnd && input[end] !== SPACE) end++;
    const missing = end === start ? null : checkKey(input, start, end, grants, access);
    if (missing !== null) return missing;
  }
  return null;
}

function checkKey(bytes: Buffer, start: number, end: number, grants: Grants, access: KeyAccess) {
  const prefixes = access === 'read' ? grants.read : grants.write;
  if (prefixes.covers(bytes, start, end)) return null;
  return { permission: access, target: `key ${quoteKey(bytes.subarray(start, end))}` };
}

/**
 * A listing is never filtered: its prefix must lie inside a granted one.
 * @param selection null for all keys
 */
export function checkSelection(
  selection: Pick<ListingRequest, 'key' | 'isExact'> | null,
  grants: Grants,
  access: KeyAccess,
): MissingPermission | null {
  const key = selection?.key ?? EMPTY_REPLY;
  const missing = checkKey(key, 0, key.length, grants, access);
  if (missing === null || selection?.isExact) return missing;
  return { permission: access, target: key.length === 0 ? 'all keys' : `prefix ${quoteKey(key)}` };
}

const reader = new CommandReader();

/**
 * @param commands the encoded commands of a transaction
 * @param names the `Command` of each, as one character
 */
export function checkTransaction(commands: Buffer, names: string, grants: Grants): MissingPermission | null {
  for (let offset = 0, index = 0; offset < commands.length; index++) {
    offset = reader.read(commands, offset);
    const access = commandSpecOf(names.charCodeAt(index) as Command).permission === 'read' ? 'read' : 'write';
    const missing = checkKey(commands, reader.keyStart, reader.valueStart, grants, access);
    if (missing !== null) return { ...missing, position: index + 1 };
  }
  return null;
}

/** Percent-encodes everything but visible ASCII, because a key may contain line breaks and control characters. */
function quoteKey(key: Buffer): string {
  const encode = (character: string) => `%${Buffer.from(character, 'latin1').toString('hex').toUpperCase()}`;
  return `"${key.toString('latin1').replace(/[^!#$&-~]/g, encode)}"`;
}

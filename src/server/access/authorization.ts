import { CommandReader } from '../../kv/operations/command-reader.ts';
import { argumentOf, type ListingRequest, type TransactionRequest } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import { PROBE_KEY } from '../../requests/probe-key.ts';
import { EMPTY_REPLY, type Request } from '../../requests/request.ts';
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
 * Returns the command that the request runs as. Two reads are downgraded instead of denied: see `Command.metaPeek` and
 * `Command.probe`.
 */
export function downgrade(command: Command, request: Request, input: Buffer, grants: Grants): Command {
  if (commandSpecOf(command).permission === 'readOrWrite') {
    const mayWrite = grants.write.covers(request.decodedKey ?? input, request.keyStart, request.keyEnd);
    return mayWrite || !grants.isEnforced ? command : Command.metaPeek;
  }
  const isDeniedProbe = isHealthProbe(request, input) && !grants.read.covers(input, request.keyStart, request.keyEnd);
  return isDeniedProbe ? Command.probe : command;
}

/**
 * Returns null if the grants allow the request to run as `command`.
 * @param input the buffer that the request's ranges refer to
 */
export function authorize(command: Command, request: Request, input: Buffer, grants: Grants): MissingPermission | null {
  const { permission } = commandSpecOf(command);
  switch (permission) {
    case 'none':
      return null;
    case 'write':
      return checkKeys(request, input, grants, 'write');
    case 'read':
    case 'readOrWrite':
      return checkKeys(
        request,
        input,
        grants,
        command === Command.follow ? accessOf(argumentOf(request, 'listing')) : 'read',
      );
    case 'anyWrite':
      return grants.write.prefixes.length > 0 ? null : { permission: 'write', target: 'a session' };
    case 'perCommand':
      return checkTransaction(argumentOf(request, 'transaction'), grants);
    case 'flush':
      return grants.flush ? null : { permission, target: 'flush_all' };
    case 'admin':
      return grants.admin ? null : { permission, target: 'changing the statistics' };
  }
}

/** A turn delays a lock's other waiters, which a user who may only read must not be able to do. */
function accessOf({ turn }: ListingRequest): KeyAccess {
  return turn === undefined ? 'read' : 'write';
}

function isHealthProbe({ command, hasMoreKeys, keyStart, keyEnd }: Request, input: Buffer): boolean {
  if (command !== Command.get || hasMoreKeys || keyEnd - keyStart !== PROBE_KEY.length) return false;
  for (let i = 0; i < PROBE_KEY.length; i++) if (input[keyStart + i] !== PROBE_KEY.charCodeAt(i)) return false;
  return true;
}

function checkKeys(request: Request, input: Buffer, grants: Grants, access: KeyAccess): MissingPermission | null {
  const { keys } = commandSpecOf(request.command);
  if (keys === 'many' && request.hasMoreKeys) return checkKeyList(request, input, grants, access);
  if (keys === 'one' || keys === 'many') {
    return checkKey(request.decodedKey ?? input, request.keyStart, request.keyEnd, grants, access);
  }
  return checkSelection(keys === 'prefix' ? argumentOf(request, 'listing') : null, grants, access);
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
  selection: Pick<ListingRequest, 'key' | 'isExact' | 'namedKeys'> | null,
  grants: Grants,
  access: KeyAccess,
): MissingPermission | null {
  if (selection?.namedKeys !== undefined)
    return selection.namedKeys.map((key) => checkKey(key, 0, key.length, grants, access)).find(Boolean) ?? null;
  const key = selection?.key ?? EMPTY_REPLY;
  const missing = checkKey(key, 0, key.length, grants, access);
  if (missing === null || selection?.isExact) return missing;
  return { permission: access, target: key.length === 0 ? 'all keys' : `prefix ${quoteKey(key)}` };
}

const reader = new CommandReader();

export function checkTransaction({ commands, encoded }: TransactionRequest, grants: Grants): MissingPermission | null {
  let offset = 0;
  for (const [index, command] of commands.entries()) {
    offset = reader.read(encoded, offset);
    const access = commandSpecOf(command).permission === 'read' ? 'read' : 'write';
    const missing = checkKey(encoded, reader.keyStart, reader.valueStart, grants, access);
    if (missing !== null) return { ...missing, position: index + 1 };
  }
  return null;
}

/** Percent-encodes everything but visible ASCII, because a key may contain line breaks and control characters. */
export function quoteKey(key: Buffer): string {
  const encode = (character: string) => `%${Buffer.from(character, 'latin1').toString('hex').toUpperCase()}`;
  return `"${key.toString('latin1').replace(/[^!#$&-~]/g, encode)}"`;
}

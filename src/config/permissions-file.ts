import * as z from 'zod/mini';
import { closestMatch, didYouMean, RaftkvError } from '../base/errors.ts';
import { describeFileError, unreadableFileRemedy } from '../base/file-errors.ts';
import { printable } from '../base/printable.ts';
import { unquote } from '../base/user-input.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { isRecord, parseJson } from './json.ts';
import { formatPath, listProblems, type Problem, validateAgainstSchema } from './problems.ts';
import type { Config } from './schema.ts';
import { readTextFile } from './text-files.ts';

/**
 * Reads and validates `permissionsFile`. permissions.schema.json is generated from the schema below, and shows its
 * field comments in editors.
 *
 * The file may have comments and trailing commas. An invalid file leaves the old grants in force, so the usual ways to
 * delete or comment out a user must leave it valid.
 */

/** The user whose grants apply to clients that have not logged in. */
export const ANONYMOUS = 'anonymous';

/** Each quota adds time series to the metrics, and an entry to the node's status. */
const QUOTAS_MAX = 1000;

/** Describing each one would stall a node that is reloading the file, and could exhaust its memory. */
const MISPLACED_VALUES_MAX = 1_000;
/** For each kind of mistake. Suggesting names is slow, and more would flood the log. */
const WARNINGS_MAX = 20;

/** Comparing more of a prefix, or more grants than `QUOTAS_MAX`, would stall a node that is reloading the file. */
const COMPARED_CHARACTERS_MAX = 32;

const PREFIX_RULE = `must be a key prefix of at most ${KEY_BYTES_MAX} bytes`;
const USER_RULE = 'must be an object with read, write, flush or admin';

const isPrefix = (text: string) => Buffer.byteLength(text) <= KEY_BYTES_MAX;

function limitSchema(unit: string, min: number) {
  const error = `must be a whole number of ${unit}, at least ${min}`;
  return z.int({ error }).check(z.minimum(min, { error }));
}

const prefixListSchema = () =>
  z._default(
    z.array(z.string({ error: PREFIX_RULE }).check(z.refine(isPrefix, { error: PREFIX_RULE })), {
      error: 'must be a list of key prefixes, such as ["shop:"]',
    }),
    [],
  );

const userSchema = z.strictObject(
  {
    /** The prefixes of the keys that the user may read. The empty prefix matches every key. */
    read: prefixListSchema(),
    /** The prefixes of the keys that the user may read and write. The empty prefix matches every key. */
    write: prefixListSchema(),
    /** Whether the user may delete all items with `flush_all`. */
    flush: z._default(z.boolean({ error: 'must be true or false' }), false),
    /**
     * Access to the admin port. `monitor`: status, metrics and the live page. `full`: everything, including backups of
     * all data.
     */
    admin: z._default(z.enum(['none', 'monitor', 'full'], { error: 'must be one of none, monitor, full' }), 'none'),
    /** The maximum number of client connections that the user may have on each node. */
    connectionsMax: z.optional(limitSchema('connections', 1)),
  },
  { error: USER_RULE },
);

const quotaSchema = z.strictObject(
  {
    /** The maximum total size of the items under the prefix, counted as for `storeBytesMax`. */
    bytesMax: limitSchema('bytes', 0),
    /** If false, requests that would have been rejected are only logged and counted. */
    enforce: z._default(z.boolean({ error: 'must be true or false' }), true),
  },
  { error: 'must be an object with bytesMax' },
);

export const permissionsSchema = z.strictObject(
  {
    /**
     * What each user of `authFile` may do. If `anonymous` is listed, clients that have not logged in get its grants.
     */
    users: z.record(z.string(), userSchema, { error: 'must be an object with an entry for each user' }),
    /** Storage quotas by key prefix. They apply to all users. If prefixes nest, every matching quota applies. */
    quotas: z._default(
      z.record(z.string(), quotaSchema, { error: 'must be an object with an entry for each key prefix' }),
      {},
    ),
    /** If false, requests that would have been rejected are only logged and counted. */
    enforce: z._default(z.boolean({ error: 'must be true or false' }), true),
  },
  { error: 'must be an object with users' },
);

type UserEntry = z.output<typeof userSchema>;
type QuotaEntry = z.output<typeof quotaSchema>;

interface PermissionsFile {
  readonly permissions: {
    readonly enforce: boolean;
    readonly users: ReadonlyMap<string, UserEntry>;
    readonly quotas: ReadonlyMap<string, QuotaEntry>;
  };
  /** The content that was validated. The file may have changed since. */
  readonly text: string;
  readonly warnings: readonly string[];
}

/**
 * @param credentials the entries of `authFile`, with one character per byte
 * @throws RaftkvError CONFIG_INVALID
 */
export function readPermissionsFile(
  path: string,
  credentials: readonly { readonly user: string }[],
  { tls, limits }: Pick<Config, 'tls' | 'limits'>,
): PermissionsFile {
  const text = readText(path);
  const { value: raw, lineOf, duplicates } = parseJson(text, `the permissionsFile ${path}`, 'jsonc');
  // `$schema` is only for editors.
  if (typeof raw === 'object' && raw !== null) Reflect.deleteProperty(raw, '$schema');
  if (countMisplacedValues(raw) > MISPLACED_VALUES_MAX) {
    const message = `the permissionsFile ${path} has more than ${MISPLACED_VALUES_MAX} values of the wrong type`;
    throw new RaftkvError('CONFIG_INVALID', message, 'Each user must be an object, and each key prefix a string.');
  }
  const throwIfAny = (problems: readonly Problem[]) => {
    if (problems.length === 0) return;
    const describe = ({ path: field, message }: Problem) =>
      [`line ${lineOf(field)}`, formatPath(field), message].filter((part) => part !== '').join(': ');
    const message = `the permissionsFile ${path} has ${listProblems(problems, describe)}`;
    throw new RaftkvError('CONFIG_INVALID', message, 'Correct the file. `raftkv permissions check` validates it.');
  };
  throwIfAny([
    ...duplicates.map((field) => ({ path: field, message: 'appears more than once' })),
    ...validateAgainstSchema(permissionsSchema, raw).map(withoutUserValue),
    ...protoEntryProblems(raw, 'users', userSchema).map(withoutUserValue),
    ...protoEntryProblems(raw, 'quotas', quotaSchema),
  ]);
  const { enforce } = permissionsSchema.parse(raw);
  const users = new Map(entriesOf(raw, 'users').map(([name, user]) => [name, userSchema.parse(user)]));
  const logins = credentials.map(({ user }) => Buffer.from(user, 'latin1').toString());
  const quotas = new Map(entriesOf(raw, 'quotas').map(([prefix, quota]) => [prefix, quotaSchema.parse(quota)]));
  throwIfAny([...loginProblems(users, logins, tls?.admin === 'mutual'), ...quotaProblems(quotas)]);
  const warnings = [
    ...likelyMistakes(users, logins),
    ...likelyQuotaMistakes(quotas, limits.storeBytesMax),
    ...misspelledQuotas([...quotas.keys()], users),
  ];
  return {
    permissions: { enforce, users, quotas },
    text,
    warnings: warnings.map((warning) => printable(`permissionsFile: ${warning}`)),
  };
}

type Section = 'users' | 'quotas';

/** Reads the file's own entries, because a Zod record silently drops one that is named `__proto__`. */
function entriesOf(raw: unknown, section: Section): [string, unknown][] {
  const entries = isRecord(raw) ? raw[section] : undefined;
  return isRecord(entries) ? Object.entries(entries) : [];
}

function protoEntryProblems(raw: unknown, section: Section, schema: z.ZodMiniType): Problem[] {
  const [name, entry] = entriesOf(raw, section).find(([name]) => name === '__proto__') ?? [];
  if (name === undefined) return [];
  return validateAgainstSchema(schema, entry).map(({ path, message }) => ({ path: [section, name, ...path], message }));
}

/** Counts the users and quotas that are not objects, and the prefixes that are not strings. */
function countMisplacedValues(raw: unknown): number {
  const isObject = (value: unknown) => typeof value === 'object' && value !== null;
  const valuesOf = (value: unknown): unknown[] => (isObject(value) ? Object.values(value) : []);
  const entries = valuesOf(raw).flatMap(valuesOf);
  const prefixes = entries.flatMap(valuesOf).flatMap(valuesOf);
  return (
    entries.filter((entry) => !isObject(entry)).length + prefixes.filter((prefix) => typeof prefix !== 'string').length
  );
}

/** A user's entry that is not an object may be a password, which must not reach the log. */
function withoutUserValue(problem: Problem): Problem {
  const isUserEntry = problem.path.length === 2 && problem.path[0] === 'users';
  return isUserEntry ? { ...problem, message: USER_RULE } : problem;
}

function readText(path: string): string {
  try {
    return readTextFile(path);
  } catch (cause) {
    const message = `the permissionsFile ${path} cannot be read: ${describeFileError(cause, path)}`;
    const remedy = unreadableFileRemedy(cause, path) ?? 'Create the file, or correct permissionsFile.';
    throw new RaftkvError('CONFIG_INVALID', message, remedy, cause);
  }
}

/** Finds conflicts with `authFile`, whose user names are `logins`. */
function loginProblems(
  users: ReadonlyMap<string, UserEntry>,
  logins: readonly string[],
  hasAdminCertificates: boolean,
): Problem[] {
  const problems: Problem[] = [];
  const [operator = ''] = logins;
  if (!hasAdminCertificates && users.get(operator)?.admin !== 'full') {
    problems.push({
      path: ['users', operator, 'admin'],
      message: 'must be "full": raftkv commands log in as the first user of authFile, and would be locked out',
    });
  }
  if (users.has(ANONYMOUS) && logins.includes(ANONYMOUS)) {
    problems.push({
      path: ['users', ANONYMOUS],
      message: 'lets in clients without a password, but authFile has a user of that name; rename that user',
    });
  }
  return problems;
}

/** These are only warnings, because the two files cannot be changed at the same moment. */
function likelyMistakes(users: ReadonlyMap<string, UserEntry>, logins: readonly string[]): string[] {
  const unlisted = [...new Set(logins)].filter((name) => !users.has(name));
  const unknown = [...users.keys()].filter((name) => name !== ANONYMOUS && !logins.includes(name));
  const grants = [...users].flatMap(([name, { read, write }]) =>
    [...read, ...write].map((prefix) => ({ name, prefix })),
  );
  return [
    ...describeFirst(unlisted, (name) => `user ${name} of authFile is not listed, and so has no permissions`),
    ...describeFirst(
      unknown,
      (name) => `user ${name} is not in authFile, and so cannot log in${didYouMean(name, unlisted)}`,
    ),
    ...describeFirst(
      grants.filter(({ prefix }) => prefix.endsWith('*')),
      ({ name, prefix }) => `the * in prefix "${prefix}" of user ${name} is not a wildcard; remove it`,
    ),
    ...describeFirst(
      grants.filter(({ prefix }) => unquote(prefix) !== prefix || prefix.includes(', ')),
      ({ name, prefix }) => `prefix "${prefix}" of user ${name} is one prefix, including its spaces and quotes`,
    ),
  ];
}

function describeFirst<T>(mistakes: readonly T[], describe: (mistake: T) => string): string[] {
  const warnings = mistakes.slice(0, WARNINGS_MAX).map(describe);
  const omitted = mistakes.length - warnings.length;
  return omitted === 0 ? warnings : [...warnings, `… and ${omitted} more like the previous warning`];
}

function quotaProblems(quotas: ReadonlyMap<string, QuotaEntry>): Problem[] {
  if (quotas.size > QUOTAS_MAX) return [{ path: ['quotas'], message: `must have at most ${QUOTAS_MAX} entries` }];
  const invalid = [...quotas.keys()].filter((prefix) => !isPrefix(prefix));
  return invalid.map((prefix) => ({ path: ['quotas', prefix], message: PREFIX_RULE }));
}

function likelyQuotaMistakes(quotas: ReadonlyMap<string, QuotaEntry>, storeBytesMax: number): string[] {
  const prefixes = [...quotas.keys()];
  const patterns = prefixes.filter((prefix) => prefix.endsWith('*'));
  const warnings = patterns.map((prefix) => `the * in quota "${prefix}" is not a wildcard; remove it`);
  const isNested = (prefix: string) => prefixes.some((other) => other !== prefix && prefix.startsWith(other));
  const total = [...quotas].reduce((sum, [prefix, { bytesMax }]) => sum + (isNested(prefix) ? 0 : bytesMax), 0);
  if (total > storeBytesMax) {
    warnings.push(
      `the quotas add up to ${total} bytes, but limits.storeBytesMax is ${storeBytesMax}, so the store can fill up first`,
    );
  }
  return warnings;
}

/** Finds quotas that match no grant, but nearly do. Grants of all keys say nothing about the prefixes in use. */
function misspelledQuotas(quotas: readonly string[], users: ReadonlyMap<string, UserEntry>): string[] {
  const grants = [...new Set([...users.values()].flatMap(({ read, write }) => [...write, ...read]))].filter(Boolean);
  if (grants.length > QUOTAS_MAX) return [];
  const overlap = (a: string, b: string) => a.startsWith(b) || b.startsWith(a);
  const simplify = (prefix: string) => unquote(prefix).toLowerCase().slice(0, COMPARED_CHARACTERS_MAX);
  const simplified = new Map(grants.map((grant) => [simplify(grant), grant]));
  // `team2:` is not a typo of `team1:` if that has a quota too.
  const unlimited = grants.filter((grant) => !quotas.includes(grant)).map(simplify);
  const isMatched = (quota: string) =>
    quota.trim() === quota ? grants.some((grant) => overlap(quota, grant)) : grants.includes(quota);
  const unmatched = quotas.filter((quota) => !quota.endsWith('*') && !isMatched(quota));
  return unmatched.slice(0, WARNINGS_MAX).flatMap((quota) => {
    const text = simplify(quota);
    const similar = [...simplified.keys()].find((grant) => overlap(text, grant)) ?? closestMatch(text, unlimited);
    if (similar === undefined) return [];
    return `quota "${quota}" does not limit the keys of the grant "${simplified.get(similar)}"; check its spelling, case and spaces`;
  });
}

import { statSync } from 'node:fs';
import * as z from 'zod/mini';
import { isLoopback, mayBeSameHost } from '../base/addresses.ts';
import { didYouMean, previewValue, RaftkvError } from '../base/errors.ts';
import { canonicalHost } from '../base/node-names.ts';
import { thisPlatform } from '../base/platform.ts';
import { printable } from '../base/printable.ts';
import { isSamePath } from '../base/user-input.ts';
import { hasOptionalHttpPort } from './http-port.ts';
import type { Config } from './schema.ts';

/** Finds errors and likely mistakes in a configuration, both in single fields and across fields. */

/** One configuration error, with the path of the field that it concerns. */
export interface Problem {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** A node would expose or overlook data. Only the operator can decide how it should run, so retrying is pointless. */
export class UnsafeConfigError extends RaftkvError {
  constructor(message: string, remedy: string) {
    super('CONFIG_INVALID', message, remedy);
  }
}

/** Validates `raw` against `schema` and returns the errors in readable form; empty if it is valid. */
export function validateAgainstSchema(schema: z.ZodMiniType, raw: unknown): Problem[] {
  let result: ReturnType<typeof schema.safeParse>;
  try {
    result = schema.safeParse(raw, { reportInput: true });
  } catch (error) {
    // Zod passes its issues as arguments, which overflows the stack if there are very many.
    if (!(error instanceof RangeError)) throw error;
    return [{ path: [], message: 'has too many invalid values to list' }];
  }
  if (result.success) return [];
  return result.error.issues.flatMap((issue, index): Problem[] => {
    const path = issue.path.map((key) => (typeof key === 'number' ? key : String(key)));
    if (issue.code === 'unrecognized_keys') {
      const known = knownFieldsAt(schema, path);
      // Suggestions are slow, so they are only computed for the problems that can be shown.
      const suggest = (key: string, i: number) => (index + i < PROBLEMS_SHOWN_MAX ? didYouMean(key, known) : '');
      return issue.keys.map((key, i) => ({ path: [...path, key], message: `is unknown${suggest(key, i)}` }));
    }
    if (issue.input === undefined) return [{ path, message: `is missing; it ${issue.message}` }];
    return [{ path, message: `${issue.message}, not ${previewValue(issue.input)}` }];
  });
}

/**
 * Limits the length of an error. With more problems, the file is probably the wrong one, or can be fixed in rounds.
 */
const PROBLEMS_SHOWN_MAX = 20;

/** Returns the number of problems, followed by an indented line for each. */
export function listProblems(problems: readonly Problem[], describe: (problem: Problem) => string): string {
  const lines = problems.slice(0, PROBLEMS_SHOWN_MAX).map(describe);
  if (problems.length > lines.length) lines.push(`… and ${problems.length - lines.length} more`);
  return [problems.length === 1 ? 'a problem' : `${problems.length} problems`, ...lines].join('\n  ');
}

/** Formats a field path, for example `nodes[1].clientPort`. */
export function formatPath(path: readonly (string | number)[]): string {
  return printable(path.map((key, i) => (typeof key === 'number' ? `[${key}]` : i === 0 ? key : `.${key}`)).join(''));
}

function knownFieldsAt(schema: unknown, [key, ...rest]: Problem['path']): string[] {
  const inner = unwrapSchema(schema);
  if (inner instanceof z.ZodMiniArray) return knownFieldsAt(inner.def.element, rest);
  if (inner instanceof z.ZodMiniRecord) return knownFieldsAt(inner.def.valueType, rest);
  if (!(inner instanceof z.ZodMiniObject)) return [];
  return key === undefined ? Object.keys(inner.shape) : knownFieldsAt(inner.shape[key], rest);
}

export function unwrapSchema(field: unknown): unknown {
  const isWrapped =
    field instanceof z.ZodMiniDefault || field instanceof z.ZodMiniPrefault || field instanceof z.ZodMiniOptional;
  return isWrapped ? field.def.innerType : field;
}

/** The permission bits that let other users read a file, or list or enter a directory. */
const WORLD_ACCESS_BITS = 0o005;

/**
 * Warns if a private file or directory is world-readable. Group permissions are ignored, because service managers and
 * container runtimes use them to grant a process access to its files.
 */
export function filePermissionWarnings(field: string, path: string): string[] {
  const stats = statSync(path);
  if (!thisPlatform.hasFileModes || (stats.mode & WORLD_ACCESS_BITS) === 0) return [];
  const mode = stats.isDirectory() ? '700' : '600';
  return [`${field}: ${path} is readable by every user on this machine; chmod ${mode} it`];
}

/** The checks below look for conflicts between fields. */

/** One or two lost heartbeats must not trigger an election. */
const HEARTBEATS_PER_ELECTION_TIMEOUT_MIN = 3;
/** Byte limits must fit this many maximum-size items, to leave headroom for keys, headers and other data. */
export const LARGEST_ITEMS_PER_STORE_MIN = 2;

const PORT_KINDS = ['clientPort', 'peerPort', 'adminPort', 'probePort', 'httpPort'] as const;

/** @param config a configuration whose fields are each valid on their own */
export function crossFieldProblems(config: Config): Problem[] {
  const problems = [...nodeProblems(config), ...tunableProblems(config)];
  if (config.permissionsFile !== undefined && config.authFile === undefined) {
    problems.push({ path: ['permissionsFile'], message: 'requires authFile, which has the passwords of its users' });
  }
  return problems;
}

/** Warns about settings that are allowed but most likely a mistake. */
export function crossFieldWarnings(config: Config): string[] {
  const warnings: string[] = [];
  const count = config.nodes.length;
  if (count % 2 === 0) {
    const failures = count === 4 ? '1 failure' : `${count / 2 - 1} failures`;
    warnings.push(
      `nodes: ${count} nodes survive ${failures}, the same as ${count - 1}; an odd number is better: ${count - 1} or ${count + 1}`,
    );
  }
  warnings.push(...hostWarnings(config.nodes), ...directoryWarnings(config));
  const longestElectionWaitMs = 2 * config.electionTimeoutMs;
  if (config.requestTimeoutMs < longestElectionWaitMs) {
    warnings.push(
      `requestTimeoutMs: ${config.requestTimeoutMs} is less than twice electionTimeoutMs (${longestElectionWaitMs}): ` +
        'requests may time out during an election',
    );
  }
  return warnings;
}

function directoryWarnings({ dataDir, archive }: Config): string[] {
  if (archive?.dir === undefined || !isSamePath(archive.dir, dataDir)) return [];
  return [`archive.dir: ${archive.dir} is also dataDir, so deleting the data would delete its backup`];
}

function hostWarnings(nodes: Config['nodes']): string[] {
  const remote = nodes.find(({ host }) => !isLoopback(host));
  return nodes.flatMap(({ host, peerPort }, i) => {
    if (remote !== undefined && isLoopback(host))
      return `nodes[${i}].host: ${host} is a loopback address, which the node on ${remote.host} cannot reach from another machine`;
    const twin = nodes.slice(0, i).find((other) => other.peerPort === peerPort && mayBeSameHost(other.host, host));
    if (twin === undefined) return [];
    return `nodes[${i}].host: ${host} and ${twin.host} look like one machine, but their nodes use the same ports`;
  });
}

function nodeProblems(config: Config): Problem[] {
  const problems: Problem[] = [];
  const fieldOfId = new Map<number, string>();
  const fieldOfAddress = new Map<string, string>();
  config.nodes.forEach((node, i) => {
    const { id, host } = node;
    const firstUse = fieldOfId.get(id);
    if (firstUse === undefined) fieldOfId.set(id, `nodes[${i}].id`);
    else problems.push({ path: ['nodes', i, 'id'], message: `is ${id}, the same as ${firstUse}` });
    for (const kind of PORT_KINDS) {
      const port = node[kind];
      if (port === undefined || (kind === 'httpPort' && hasOptionalHttpPort(config, node))) continue;
      const address = `${canonicalHost(host)}:${port}`;
      const usedBy = fieldOfAddress.get(address);
      if (usedBy === undefined) fieldOfAddress.set(address, `nodes[${i}].${kind}`);
      else problems.push({ path: ['nodes', i, kind], message: `${host}:${port} is already used by ${usedBy}` });
    }
  });
  return problems;
}

function tunableProblems({ heartbeatIntervalMs, electionTimeoutMs, tls, limits }: Config): Problem[] {
  const problems: Problem[] = [];
  const minimumTimeoutMs = HEARTBEATS_PER_ELECTION_TIMEOUT_MIN * heartbeatIntervalMs;
  if (electionTimeoutMs < minimumTimeoutMs) {
    problems.push({
      path: ['electionTimeoutMs'],
      message:
        `must be at least ${HEARTBEATS_PER_ELECTION_TIMEOUT_MIN} times heartbeatIntervalMs (${minimumTimeoutMs}), ` +
        `not ${electionTimeoutMs}: one lost heartbeat must not cause an election`,
    });
  }
  if ((tls?.clientCert === undefined) !== (tls?.clientKey === undefined)) {
    problems.push({ path: ['tls'], message: 'must have both clientCert and clientKey, or neither' });
  }
  const minimumBytes = LARGEST_ITEMS_PER_STORE_MIN * limits.itemBytesMax;
  for (const name of ['storeBytesMax', 'pendingWriteBytesMax'] as const) {
    const bytes = limits[name];
    if (bytes >= minimumBytes) continue;
    problems.push({
      path: ['limits', name],
      message: `must be at least ${LARGEST_ITEMS_PER_STORE_MIN} times limits.itemBytesMax (${minimumBytes}), not ${bytes}`,
    });
  }
  return problems;
}

import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import * as z from 'zod/mini';
import { closestMatch, previewValue, RaftkvError } from '../base/errors.ts';
import { describeFileError, systemErrorCode, unreadableFileRemedy } from '../base/file-errors.ts';
import { normalizePath, unquote } from '../base/user-input.ts';
import type { ClusterConfig } from './cluster-config.ts';
import { isRecord, type ParsedJson, parseJson } from './json.ts';
import { isMisspelling } from './misspelling.ts';
import {
  crossFieldProblems,
  crossFieldWarnings,
  formatPath,
  listProblems,
  type Problem,
  unwrapSchema,
  validateAgainstSchema,
} from './problems.ts';
import { type Config, configSchema, type NodeConfig } from './schema.ts';
import { readTextFile } from './text-files.ts';

/**
 * Loads the cluster configuration from four sources, each overriding the previous one:
 *
 *   defaults → cluster.json → RAFTKV_* → flags ⇒ one Config: validated, with absolute paths, frozen
 *
 * Either every field is valid and the same object serves for the life of the process, or a single error lists every
 * invalid field and where it was set. Duplicate and misspelled settings are reported first, because they leave the
 * intended values unknown. Conflicts between fields are checked once each field is valid on its own.
 */

export interface Flags {
  /** Relative to the working directory, and already normalized. */
  readonly dataDir?: string | undefined;
  readonly logLevel?: string | undefined;
}

export interface LoadOptions {
  /** Relative to the working directory. */
  readonly file: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly flags?: Flags;
}

export interface LoadedConfig {
  readonly config: Config;
  /** The file's absolute path. */
  readonly file: string;
  /** Warnings for the caller to show: settings that are allowed but most likely a mistake. */
  readonly warnings: readonly string[];
  /**
   * The subset of `warnings` for client commands: unused environment variables. The remaining warnings only matter to
   * whoever runs the nodes.
   */
  readonly usageWarnings: readonly string[];
}

/** @throws RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID */
export function loadConfig({ file, environment, flags = {} }: LoadOptions): LoadedConfig {
  const path = resolve(file);
  const json = parseJson(readConfigFile(path, file), file);
  const raw = json.value;
  // `$schema` is only for editors, and is not a setting.
  if (isRecord(raw)) delete raw['$schema'];
  const fromEnvironment = readEnvironment(environment);
  const mistakes = [...duplicateProblems(json), ...fromEnvironment.problems];
  if (mistakes.length > 0) throw invalidConfigError(file, mistakes, new Map());
  const overridden = overrideWarnings(raw, fromEnvironment.settings, file);
  /** For each overridden field, the environment variable or flag that set it. */
  const origins = new Map<string, string>();

  const override = (fieldPath: readonly string[], value: EnvironmentSetting['value'], origin: string) => {
    if (!trySetNestedField(raw, fieldPath, value)) return;
    origins.set(formatPath(fieldPath), origin);
  };
  for (const { name, path: fieldPath, value } of fromEnvironment.settings) override(fieldPath, value, name);
  if (flags.dataDir !== undefined) override(['dataDir'], flags.dataDir, '--data-dir');
  if (flags.logLevel !== undefined) override(['logLevel'], flags.logLevel, '--log-level');

  const checked = checkConfig(raw, file, origins, dirname(path));
  const config = Object.freeze({ ...checked.config, file: path });
  const usageWarnings = [
    ...fromEnvironment.warnings,
    ...(environment['RAFTKV_PASSWORD']
      ? [`environment: RAFTKV_PASSWORD has no effect, because this command uses ${file}`]
      : []),
  ];
  const warnings = [...usageWarnings, ...overridden, ...checked.warnings];
  return { config, file: path, warnings, usageWarnings };
}

/** Whoever edits the file rarely sees the variables that a unit, an image or a manifest sets. */
function overrideWarnings(raw: unknown, settings: readonly EnvironmentSetting[], file: string): string[] {
  return settings.flatMap(({ name, path, value }) => {
    const inFile = nestedField(raw, path);
    if (inFile === undefined || inFile === value) return [];
    return `${formatPath(path)}: ${previewValue(inFile)} in ${file} has no effect, because ${name} overrides it`;
  });
}

/** `JSON.parse` keeps the last value, although whoever edits the file may only see the first. */
function duplicateProblems({ duplicates, lineOf }: ParsedJson): Problem[] {
  const pathsByField = new Map(duplicates.map((path) => [formatPath(path), path]));
  pathsByField.delete('$schema');
  return [...pathsByField.values()].map((path) => ({
    path,
    message: `appears more than once, last in line ${lineOf(path)}; keep only one`,
  }));
}

/**
 * Validates a configuration that an application passes as an object. Its paths are relative to the working directory,
 * and environment variables do not override it.
 * @throws RaftkvError CONFIG_INVALID
 */
export function validateConfigObject(
  settings: ClusterConfig | Pick<Config, 'cluster' | 'nodes'>,
  flagsByField: Readonly<Record<string, string>> = {},
): Pick<LoadedConfig, 'config' | 'warnings'> {
  return checkConfig(settings, 'the given configuration', new Map(Object.entries(flagsByField)), '.');
}

/** Paths are relative to `directory`, except those from variables and flags: they use the working directory. */
function checkConfig(
  raw: unknown,
  displayName: string,
  origins: ReadonlyMap<string, string>,
  directory: string,
): Pick<LoadedConfig, 'config' | 'warnings'> {
  const throwIfAny = (problems: readonly Problem[]) => {
    if (problems.length > 0) throw invalidConfigError(displayName, problems, origins);
  };
  throwIfAny(validateAgainstSchema(configSchema, raw));
  const parsed = configSchema.parse(raw);
  throwIfAny(crossFieldProblems(parsed));
  const warnings: string[] = [];
  const resolvePath = (field: string, value: string) => {
    const source = origins.get(field) ?? field;
    if (source.startsWith('--')) return resolve(value);
    const isVariable = origins.has(field);
    const base = isVariable ? '.' : directory;
    const exists = (path: string) =>
      parsed.nodes.some(({ id }) => existsSync(resolve(base, path.replaceAll('{id}', `${id}`))));
    return resolve(base, normalizePath(value, { source, isVariable, exists, warn: (text) => warnings.push(text) }));
  };
  for (const field of PATH_FIELDS) {
    const value = nestedField(parsed, field.split('.'));
    if (typeof value === 'string') trySetNestedField(parsed, field.split('.'), resolvePath(field, value));
  }
  const config = deepFreeze(parsed);
  return { config, warnings: [...warnings, ...crossFieldWarnings(config)] };
}

const TLS_PATH_FIELDS = ['tls.ca', 'tls.cert', 'tls.key', 'tls.clientCert', 'tls.clientKey'];
const PATH_FIELDS = [...TLS_PATH_FIELDS, 'dataDir', 'authFile', 'permissionsFile', 'archive.dir'];

export function findNode(config: Pick<Config, 'nodes'>, id: number): NodeConfig | undefined {
  return config.nodes.find((node) => node.id === id);
}

/** Where the systemd units keep the file. Other users can see that the directory exists, but not what is in it. */
const SYSTEM_CONFIG_FILE = '/etc/raftkv/cluster.json';

function readConfigFile(path: string, displayName: string): string {
  try {
    return readTextFile(path);
  } catch (cause) {
    const code = systemErrorCode(cause);
    if (code === 'ENOENT' || code === 'ENOTDIR') {
      throw new RaftkvError(
        'CONFIG_NOT_FOUND',
        `${displayName} does not exist${displayName === path ? '' : ` (${path})`}`,
        path !== SYSTEM_CONFIG_FILE && existsSync(dirname(SYSTEM_CONFIG_FILE))
          ? `Pass the file with --config or RAFTKV_CONFIG. This machine's services use ${SYSTEM_CONFIG_FILE}.`
          : 'Pass the file with --config or RAFTKV_CONFIG, or create one with `raftkv init`.',
        cause,
      );
    }
    const reason = code === 'EISDIR' ? 'it is a directory' : describeFileError(cause, path);
    const remedy = unreadableFileRemedy(cause, path) ?? 'Pass a readable file.';
    throw new RaftkvError('CONFIG_INVALID', `${displayName} cannot be read: ${reason}`, remedy, cause);
  }
}

function invalidConfigError(
  file: string,
  problems: readonly Problem[],
  origins: ReadonlyMap<string, string>,
): RaftkvError {
  const list = listProblems(problems, ({ path, message }) => {
    const field = formatPath(path);
    const origin = origins.get(field);
    if (origin !== undefined) return `${origin} (${field}): ${message}`;
    return field === '' ? message : `${field}: ${message}`;
  });
  return new RaftkvError(
    'CONFIG_INVALID',
    `${file}: the configuration has ${list}`,
    'Correct these settings and start again.',
  );
}

/** Sets a nested field. Returns false if the path runs through a non-object, which schema validation then reports. */
function trySetNestedField(raw: unknown, path: readonly string[], value: unknown): boolean {
  if (!isRecord(raw)) return false;
  const [key, ...rest] = path;
  if (key === undefined) return false;
  if (rest.length === 0) {
    raw[key] = value;
    return true;
  }
  if (raw[key] === undefined) raw[key] = {};
  return trySetNestedField(raw[key], rest, value);
}

function nestedField(raw: unknown, path: readonly string[]): unknown {
  return path.reduce((parent, key) => (isRecord(parent) ? parent[key] : undefined), raw);
}

function deepFreeze<T extends object>(value: T): T {
  for (const inner of Object.values(value)) if (typeof inner === 'object' && inner !== null) deepFreeze(inner);
  return Object.freeze(value);
}

/**
 * Environment variable names are derived from the schema: `limits.itemBytesMax` becomes `RAFTKV_LIMITS_ITEM_BYTES_MAX`.
 * Lists such as `nodes` have no variable and can only be set in the file.
 */

const ENV_VARIABLE_PREFIX = 'RAFTKV_';
/** Variables that the CLI reads itself, or sets for the commands that it runs. They are not configuration fields. */
const CLI_ONLY_ENV_VARIABLES = [
  'RAFTKV_CONFIG',
  'RAFTKV_ID',
  'RAFTKV_URL',
  'RAFTKV_CREDENTIALS',
  'RAFTKV_PASSWORD',
  'RAFTKV_LOCK_KEY',
  'RAFTKV_LOCK_TOKEN',
  'RAFTKV_FOLLOW_KEY',
  'RAFTKV_FOLLOW_COUNT',
  'RAFTKV_RUN_IDS',
  'RAFTKV_OUTER_CONFIG',
];

interface EnvironmentVariable {
  readonly name: string;
  readonly path: readonly string[];
  /** Converts the text to the field's type. Text of another form is returned as it is, for the schema to reject. */
  readonly parse: (text: string) => EnvironmentSetting['value'];
}

export interface EnvironmentSetting {
  readonly name: string;
  readonly path: readonly string[];
  readonly value: string | number | boolean;
}

export const ENV_VARIABLES: readonly EnvironmentVariable[] = envVariablesForSchema(configSchema, []);

export function readEnvironment(environment: Readonly<Record<string, string | undefined>>): {
  readonly settings: readonly EnvironmentSetting[];
  /** One for each unknown variable. */
  readonly warnings: readonly string[];
  /** The unknown variables that are misspelled settings. */
  readonly problems: readonly Problem[];
} {
  const settings: EnvironmentSetting[] = [];
  const warnings: string[] = [];
  const problems: Problem[] = [];
  const byName = new Map(ENV_VARIABLES.map((variable) => [variable.name, variable]));
  for (const [name, value] of Object.entries(environment)) {
    if (!name.startsWith(ENV_VARIABLE_PREFIX) || value === undefined || CLI_ONLY_ENV_VARIABLES.includes(name)) continue;
    // A Service named raftkv-archive-metrics gets a variable that is also a setting.
    if (isServiceLink(name, value)) continue;
    const variable = byName.get(name);
    if (variable === undefined) {
      warnings.push(`environment: ${name} is unknown and has no effect${suggestVariableName(name)}`);
      problems.push(...misspellingProblems(name));
      continue;
    }
    const text = unquote(value);
    // `normalizePath` needs a path as it was written. A blank one is left for the schema to reject.
    const isPath = PATH_FIELDS.includes(formatPath(variable.path)) && text !== '';
    settings.push({ name, path: variable.path, value: isPath ? value : variable.parse(text) });
  }
  return { settings, warnings, problems };
}

/** Kubernetes sets these variables in every pod of a namespace, for each Service whose name starts with `raftkv`. */
function isServiceLink(name: string, value: string): boolean {
  return /_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_TCP/.test(name) || (name.endsWith('_PORT') && value.startsWith('tcp://'));
}

function misspellingProblems(name: string): Problem[] {
  const intended = ENV_VARIABLES.find((variable) => isMisspelling(withoutPrefix(name), withoutPrefix(variable.name)));
  if (intended === undefined) return [];
  return [{ path: [], message: `environment: ${name} is unknown; rename it to ${intended.name}, or unset it` }];
}

function withoutPrefix(name: string): string {
  return name.slice(ENV_VARIABLE_PREFIX.length);
}

/** Suggests the closest known variable. Ignores the common prefix, which would make all names look similar. */
function suggestVariableName(name: string): string {
  const known = [...ENV_VARIABLES.map((variable) => variable.name), ...CLI_ONLY_ENV_VARIABLES];
  const closest = closestMatch(withoutPrefix(name), known.map(withoutPrefix));
  return closest === undefined ? '' : `; did you mean ${ENV_VARIABLE_PREFIX}${closest}?`;
}

function envVariablesForSchema(schema: z.ZodMiniObject, path: readonly string[]): EnvironmentVariable[] {
  return Object.entries(schema.shape).flatMap(([key, field]) => {
    const inner = unwrapSchema(field);
    const fieldPath = [...path, key];
    if (inner instanceof z.ZodMiniObject) return envVariablesForSchema(inner, fieldPath);
    if (inner instanceof z.ZodMiniArray) return [];
    return [{ name: variableName(fieldPath), path: fieldPath, parse: parserFor(inner) }];
  });
}

function parserFor(field: unknown): EnvironmentVariable['parse'] {
  if (field instanceof z.ZodMiniNumber) return (text) => (/^-?\d+(\.\d+)?$/.test(text) ? Number(text) : text);
  if (field instanceof z.ZodMiniBoolean) return (text) => (/^(true|false)$/.test(text) ? text === 'true' : text);
  return (text) => text;
}

function variableName(path: readonly string[]): string {
  return (
    ENV_VARIABLE_PREFIX + path.map((key) => key.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()).join('_')
  );
}

/** Converts a node's configuration to its cluster membership record: its id and advertised address. */
export function toMemberRecord({ id, host, clientPort, peerPort, adminPort }: NodeConfig) {
  return { id, address: { host, clientPort, peerPort, adminPort } };
}

/** The data directory of a node. */
export function nodeDirectory({ dataDir }: Pick<Config, 'dataDir'>, nodeId: number): string {
  return join(dataDir, `node-${nodeId}`);
}

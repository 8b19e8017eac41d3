import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import * as z from 'zod/mini';
import { isHost, isLoopback, isSameHost, mayBeSameHost, normalizeHost } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { fromByteString, readAuthFile } from '../../config/auth-file.ts';
import { parseJson } from '../../config/json.ts';
import { loadConfig } from '../../config/load.ts';
import { readPermissionsFile } from '../../config/permissions-file.ts';
import type { Config, NodeConfig, TlsConfig } from '../../config/schema.ts';
import { readTextFile } from '../../config/text-files.ts';
import type { Permissions } from '../../server/access/grants.ts';
import type { Login } from '../admin/admin-client.ts';
import { type Ports, tlsSettingsFor } from '../files/new-config.ts';
import { UNIT_DATA_DIR } from '../terminal/options.ts';
import { UsageError } from '../terminal/output.ts';

/**
 * The operator's directory holds the original of every file that a production cluster needs:
 *
 *   cluster.json  users.txt  permissions.json  certs/  bundle.json   ─▶   machines/HOST/  clients/USER/
 */

export const USERS_FILE = 'users.txt';
export const PERMISSIONS_FILE = 'permissions.json';
export const CERTS_DIRECTORY = 'certs';
export const MANIFEST_FILE = 'bundle.json';
export const PRIVATE_FILE_MODE = 0o600;

/** The values that the units in deploy/systemd use. */
export const UNIT_ARCHIVE = { dir: '/var/lib/raftkv-archive', metricsPort: 16_211 };

const manifestSchema = z.object({
  /** Random. It keeps install.sh from replacing the credentials of a machine that belongs to another cluster. */
  id: z.string(),
  /** The machine that runs the archiver. */
  archiver: z.string().check(z.overwrite(normalizeHost), z.refine(isHost)),
});

export interface OperatorDirectory {
  readonly path: string;
  readonly configFile: string;
  /** The content of `configFile`, without defaults and with its paths as written. */
  readonly settings: Readonly<Record<string, unknown>>;
  readonly config: Config;
  readonly tls: TlsConfig;
  readonly manifest: z.output<typeof manifestSchema>;
  /** In file order: the operator comes first, and a user's newest password last. */
  readonly logins: readonly Login[];
  readonly permissions: Permissions;
  readonly permissionsText: string;
  readonly warnings: readonly string[];
}

/** @throws RaftkvError PLATFORM_UNSUPPORTED if the secrets in an operator's directory could not be made private */
export function requireFileModes(): void {
  if (thisPlatform.hasFileModes) return;
  const problem = 'production bundles need Unix file permissions to keep their secrets private; nothing was written';
  throw new RaftkvError('PLATFORM_UNSUPPORTED', problem, 'Run this command on Linux, on macOS or in WSL.');
}

/** @throws RaftkvError PLATFORM_UNSUPPORTED, CONFIG_NOT_FOUND, CONFIG_INVALID, AUTH_FILE_INVALID */
export function readOperatorDirectory(file: string): OperatorDirectory {
  requireFileModes();
  // This shell's variables do not apply on the machines.
  const { config, file: configFile, warnings } = loadConfig({ file, environment: {} });
  const path = dirname(configFile);
  const hosts = config.nodes.map(({ host }) => host);
  const { id, archiver } = readManifest(join(path, MANIFEST_FILE));
  const manifest = { id, archiver: spellingIn(hosts, archiver) };
  const settings = z.looseObject({}).parse(parseJson(readTextFile(configFile), file).value);
  const { tls } = config;
  if (tls === undefined) throw layoutError(file, 'tls', tlsSettingsFor(CERTS_DIRECTORY));
  const paths = { dataDir: UNIT_DATA_DIR, authFile: USERS_FILE, permissionsFile: PERMISSIONS_FILE };
  for (const [name, value] of Object.entries(paths)) if (settings[name] !== value) throw layoutError(file, name, value);
  const tlsPaths = z.looseObject({}).parse(settings['tls']);
  for (const [name, value] of Object.entries(tlsSettingsFor(CERTS_DIRECTORY)))
    if (tlsPaths[name] !== value) throw layoutError(file, `tls.${name}`, value);

  const users = readAuthFile(join(path, USERS_FILE));
  const grants = readPermissionsFile(join(path, PERMISSIONS_FILE), users.credentials, config);
  return {
    ...{ path, configFile, settings, config, tls, manifest },
    logins: users.credentials.map(({ user, password }) => ({
      user: fromByteString(user),
      password: fromByteString(password),
    })),
    permissions: grants.permissions,
    permissionsText: grants.text,
    warnings: [...warnings, ...machineWarnings(hosts, manifest.archiver), ...users.warnings, ...grants.warnings],
  };
}

/**
 * A machine needs one spelling, because each gets a bundle, and a second bundle would replace the first one's files.
 */
export function spellingIn(machines: readonly string[], host: string): string {
  return machines.find((machine) => machine === host) ?? machines.find((machine) => isSameHost(machine, host)) ?? host;
}

function describeAmbiguity(machines: readonly string[], host: string): string | undefined {
  const other = machines.find((machine) => machine !== host && mayBeSameHost(machine, host));
  if (other === undefined) return undefined;
  return `${host} and ${other} look like one machine, where two bundles would overwrite each other; use one name for it, or full names for two machines`;
}

/** Returns the name under which a host from `flag` gets its bundle. @throws UsageError if it cannot have one */
export function resolveMachine(machines: readonly string[], host: string, flag: string): string {
  const name = spellingIn(machines, host);
  const problem = name.includes('%')
    ? `${name} has an IPv6 zone, which is valid on only one machine; use a name or a routable address`
    : describeAmbiguity(machines, name);
  if (problem !== undefined) throw new UsageError(`${flag}: ${problem}`);
  return name;
}

function machineWarnings(hosts: readonly string[], archiver: string): string[] {
  const warnings = [...hosts, archiver].flatMap((host, i) => {
    const source = i < hosts.length ? `nodes[${i}].host` : `archiver in ${MANIFEST_FILE}`;
    const problem = describeAmbiguity(hosts.slice(0, i), host);
    return problem === undefined ? [] : `${source}: ${problem}`;
  });
  if (hosts.every(isLoopback)) warnings.push(`nodes: other machines cannot reach ${hosts.join(', ')}`);
  return warnings;
}

function readManifest(file: string): OperatorDirectory['manifest'] {
  if (!existsSync(file)) {
    const remedy = 'Run this command in the directory that `raftkv init --production` created.';
    throw new RaftkvError('CONFIG_NOT_FOUND', `${file} does not exist`, remedy);
  }
  const parsed = manifestSchema.safeParse(parseJson(readTextFile(file), file).value);
  if (parsed.success) return parsed.data;
  const remedy = 'Correct the file. Each machine has the id in /etc/raftkv/bundle-id.';
  throw new RaftkvError('CONFIG_INVALID', `${file} must have an id, and a host name as archiver`, remedy);
}

function layoutError(file: string, setting: string, value: unknown): RaftkvError {
  return new RaftkvError(
    'CONFIG_INVALID',
    `${file}: ${setting} must be ${JSON.stringify(value)}, because that is where the machines keep these files`,
    'Restore the setting, and put your own files or disk at that path.',
  );
}

/** Debian and Ubuntu resolve a machine's own name to 127.0.1.1, where no other machine could reach a server. */
export function listenHostFor(host: string): string {
  return isIP(host) === 0 ? '0.0.0.0' : host;
}

export function nodeOn(host: string, id: number, ports: Ports): NodeConfig {
  return { id, host, ...ports, listenHost: listenHostFor(host) };
}

import { repeat } from '../base/clock.ts';
import type { PortTlsOptions, TlsIdentity } from '../base/tls.ts';
import { readAuthFile, rereadAuthFile, retainedLogins } from '../config/auth-file.ts';
import { readPermissionsFile } from '../config/permissions-file.ts';
import type { Config, TlsConfig } from '../config/schema.ts';
import type { TlsFiles } from '../config/tls-files.ts';
import { ClusterAccess, type Login } from '../server/access/cluster-access.ts';
import type { Credential } from '../server/access/credentials.ts';
import { loginRightOf } from '../server/access/user-rights.ts';
import { type FileLoader, type LoaderOptions, loadFiles } from './file-loader.ts';

/** Loads a node's certificates, passwords and permissions, and reloads them when their files change. */

export interface Secrets {
  readonly access: ClusterAccess;
  /** Each is null if that port does not use TLS. */
  readonly tls: {
    readonly peers: TlsIdentity | null;
    readonly clients: PortTlsOptions | null;
    readonly admin: PortTlsOptions | null;
  };
  /**
   * Starts reloading files when they change, and passes each new certificate to `replaceIdentity`. An invalid file is
   * logged and can only revoke logins. Also warns once a day about certificates that expire soon.
   */
  watch(replaceIdentity: (identity: TlsIdentity) => void): SecretsWatcher;
  /** Describes the files whose latest reload failed, for the node's status. */
  reloadWarnings(): string[];
}

interface SecretsWatcher {
  /** Reloads all files, whether or not they have changed. */
  reload(): Promise<void>;
  stop(): void;
}

/** Keeps a warning well below the length that peers accept in a sample. */
const FAILURE_CHARACTERS_MAX = 1_000;
const POLL_INTERVAL_MS = 1_000;
const DAY_MS = 24 * 3600 * 1000;

/** @throws RaftkvError AUTH_FILE_INVALID, CONFIG_INVALID, TLS_INVALID */
export async function loadSecrets(config: Config, nodeId: number, options: LoaderOptions): Promise<Secrets> {
  const { logger, clock } = options;
  const { authFile, tls } = config;
  const users = authFile === undefined ? null : await loadUsers(authFile, config, nodeId, options);
  const identity = tls === undefined ? null : await loadIdentity(tls, config, nodeId, options);
  return {
    access: users?.access ?? new ClusterAccess(nodeId, null, logger),
    tls: tlsByPort(tls, identity?.content ?? null),
    reloadWarnings: () =>
      [...(users?.loaders ?? []), identity].flatMap((loader) => reloadWarning(nodeId, loader?.failure() ?? '')),
    watch(replaceIdentity) {
      const refreshNow = async (isForced: boolean) => {
        await users?.refresh(isForced);
        const changed = await identity?.refresh(isForced);
        if (!changed) return;
        replaceIdentity(changed);
        logger.info({ cert: tls?.cert }, 'reloaded certificate and authority; new connections use them');
      };
      // A slow reload must not finish after a later one, and bring back what that has removed.
      let lastRefresh = Promise.resolve();
      const refresh = (isForced: boolean) => {
        lastRefresh = lastRefresh.then(() => refreshNow(isForced));
        return lastRefresh;
      };
      const stopPolling = repeat(clock, POLL_INTERVAL_MS, () => refresh(false));
      const stopWarning = identity === null ? () => {} : repeat(clock, DAY_MS, async () => identity.warnOfExpiry());
      return {
        reload: () => refresh(true),
        stop() {
          void stopPolling();
          void stopWarning();
        },
      };
    },
  };
}

/** Only the first line is reported, because the others name users and prefixes, which monitoring must not see. */
function reloadWarning(nodeId: number, failure: string): string[] {
  const [summary = ''] = failure.slice(0, FAILURE_CHARACTERS_MAX).split('\n');
  return summary === '' ? [] : [`node ${nodeId} failed to reload a file: ${summary}; see the node's log`];
}

/**
 * The two files are reloaded independently, so that an invalid permissions file cannot keep a removed password valid.
 * The permissions are validated against the passwords, so they are also reloaded whenever those are.
 */
async function loadUsers(authFile: string, config: Config, nodeId: number, options: LoaderOptions) {
  const { logger } = options;
  const { permissionsFile } = config;
  const logWarnings = <T extends { readonly warnings: readonly string[] }>(file: T): T => {
    for (const warning of file.warnings) logger.warn({}, warning);
    return file;
  };
  let read = readAuthFile;
  const passwordsLoader = await loadFiles([authFile], options, () => logWarnings(read(authFile)).credentials);
  read = rereadAuthFile;
  let entries: readonly Credential[] = passwordsLoader.content;
  const permissionsLoader =
    permissionsFile === undefined
      ? null
      : await loadFiles([permissionsFile], options, () => {
          return logWarnings(readPermissionsFile(permissionsFile, entries, config)).permissions;
        });
  let permissions = permissionsLoader?.content ?? null;
  let logins = await toLogins(entries, [], config.cluster);
  const access = new ClusterAccess(nodeId, { logins, permissions }, logger);
  const applyRemovals = () => {
    const retained = retainedLogins(authFile, entries);
    return retained.length < entries.length ? retained : null;
  };
  return {
    access,
    loaders: [passwordsLoader, permissionsLoader],
    async refresh(isForced: boolean): Promise<void> {
      const newEntries = await passwordsLoader.refresh(isForced, applyRemovals);
      entries = newEntries ?? entries;
      const newPermissions = await permissionsLoader?.refresh(isForced || newEntries !== null);
      permissions = newPermissions ?? permissions;
      if (newEntries) logins = await toLogins(newEntries, logins, config.cluster);
      if (newEntries || newPermissions) access.reload({ logins, permissions });
      if (newEntries && passwordsLoader.failure() === '') logger.info({ authFile }, 'reloaded authFile');
      if (newPermissions) logger.info({ permissionsFile }, 'reloaded permissionsFile');
    },
  };
}

/** Derives one digest at a time, because each blocks a thread that the log needs. */
async function toLogins(entries: readonly Credential[], known: readonly Login[], cluster: string): Promise<Login[]> {
  const logins: Login[] = [];
  for (const entry of entries) {
    const login = known.find(({ user, password }) => user === entry.user && password === entry.password);
    logins.push(login ?? { ...entry, right: await loginRightOf(entry, cluster) });
  }
  return logins;
}

interface IdentityLoader extends FileLoader<TlsIdentity> {
  warnOfExpiry(): void;
}

async function loadIdentity(
  tls: TlsConfig,
  config: Config,
  nodeId: number,
  { logger, clock }: LoaderOptions,
): Promise<IdentityLoader> {
  // Imported on demand, because loading node:tls would delay the start of nodes that do not use it.
  const { expiryWarnings, nodeTlsPaths, readNodeTls } = await import('../config/tls-files.ts');
  let current: TlsFiles | undefined;
  const warnOfExpiry = () => {
    for (const warning of expiryWarnings(current?.certificates ?? [], clock.wallMs())) logger.warn({}, warning);
  };
  const loader = await loadFiles(nodeTlsPaths(tls, nodeId), { logger, clock }, () => {
    const files = readNodeTls(tls, config, nodeId);
    current = files;
    for (const warning of files.warnings) logger.warn({}, warning);
    warnOfExpiry();
    return files.identity;
  });
  return { ...loader, warnOfExpiry };
}

function tlsByPort(tls: TlsConfig | undefined, identity: TlsIdentity | null): Secrets['tls'] {
  if (tls === undefined || identity === null) return { peers: null, clients: null, admin: null };
  const port = (security: TlsConfig['clients'], mutual: 'required' | 'requested'): PortTlsOptions | null =>
    security === 'plain' ? null : { identity, clientCertificates: security === 'mutual' ? mutual : 'none' };
  return {
    peers: tls.peers === 'plain' ? null : identity,
    clients: port(tls.clients, 'required'),
    // The admin port serves probes without a certificate, and checks the certificates of other requests itself.
    admin: port(tls.admin, 'requested'),
  };
}

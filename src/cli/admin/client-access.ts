import type { ConnectionOptions } from 'node:tls';
import type { ClientSettings } from '../../client/nodes/connection.ts';
import type { Config } from '../../config/schema.ts';
import { identityCheck, loadOperatorLogin } from './admin-client.ts';
import { verifyNode } from './cluster-check.ts';
import { currentLogin, rereading, switchLogin } from './credentials.ts';
import type { StatusTarget } from './node-status.ts';
import type { ServerAccess } from './text-connection.ts';

/** Derives the addresses and credentials for the nodes' client ports from the cluster configuration. */

export const TLS_SETTING_NAMES = { ca: 'tls.ca', keyPair: 'tls.clientCert and tls.clientKey' };

/** @throws RaftkvError TLS_INVALID, AUTH_FILE_INVALID */
export async function loadNodeAccess(
  config: Config,
  nodes: readonly StatusTarget[] = config.nodes,
): Promise<ServerAccess[]> {
  const login = config.authFile === undefined ? null : await loadOperatorLogin(config.authFile, { keepsUser: true });
  const tls = await loadClientTls(config, nodes);
  return nodes.map((node) => ({
    address: { host: node.host, port: node.clientPort },
    tls,
    tlsSettingNames: TLS_SETTING_NAMES,
    login,
    verify: (server) => verifyNode(config, node, server),
  }));
}

/** Returns null if the client ports do not use TLS. @throws RaftkvError TLS_INVALID */
export async function loadClientTls(
  config: Config,
  nodes: readonly StatusTarget[] = [],
): Promise<(() => ConnectionOptions) | null> {
  const { tls } = config;
  if (tls === undefined || tls.clients === 'plain') return null;
  const { operatorTlsPaths, readClientTls } = await import('../../config/tls-files.ts');
  const checkServerIdentity = identityCheck(config.cluster, [...new Set([...config.nodes, ...nodes])]);
  return rereading(operatorTlsPaths(tls, config), () => ({ ...readClientTls(tls, config), checkServerIdentity }));
}

/** Gives the client library the credentials of `nodes`, which all have the same. */
export function credentialSettingsOf(
  nodes: readonly ServerAccess[],
): Pick<ClientSettings, 'tls' | 'tlsSettingNames' | 'login' | 'switchLogin'> {
  const [{ tls, tlsSettingNames, login } = { tls: null, tlsSettingNames: undefined, login: null }] = nodes;
  return {
    tls: typeof tls === 'function' ? async () => tls() : tls,
    tlsSettingNames,
    login: login === null ? null : async () => currentLogin(login) ?? '',
    switchLogin: (refused) => switchLogin(login, refused),
  };
}

import { hostAndPort } from '../../base/addresses.ts';
import type { ClientOptions } from '../../client/api.ts';
import type { Config } from '../../config/schema.ts';
import { identityCheck, readOperatorLogin } from './admin-client.ts';
import { createVerifiers } from './cluster-check.ts';
import type { StatusTarget } from './node-status.ts';
import type { ServerAccess } from './text-connection.ts';

/** Derives the addresses and credentials for the nodes' client ports from the cluster configuration. */

/** Like `loadClientOptions`, for commands that speak the memcached protocol without the client library. */
export async function loadNodeAccess(
  config: Config,
  nodes: readonly StatusTarget[] = config.nodes,
): Promise<ServerAccess[]> {
  const { user, password, tls = null } = await loadClientOptions(config, nodes);
  const login = user === undefined ? null : `${user} ${password}`;
  const verifierOf = createVerifiers(config);
  return nodes.map((node) => ({
    address: { host: node.host, port: node.clientPort },
    tls,
    login,
    verify: verifierOf(node),
  }));
}

/**
 * Returns the options that the client library needs to reach the cluster: the addresses, plus any certificate and
 * password that the client ports require.
 * @throws RaftkvError TLS_INVALID, AUTH_FILE_INVALID
 */
export async function loadClientOptions(
  config: Config,
  nodes: readonly StatusTarget[] = config.nodes,
): Promise<Pick<ClientOptions, 'nodes' | 'user' | 'password' | 'tls'>> {
  const { tls, authFile } = config;
  const access = {
    nodes: nodes.map(({ host, clientPort }) => hostAndPort(host, clientPort)),
    ...(authFile !== undefined && (await readOperatorLogin(authFile))),
  };
  if (tls === undefined || tls.clients === 'plain') return access;
  const { readClientTls } = await import('../../config/tls-files.ts');
  return {
    ...access,
    tls: {
      ...readClientTls(tls, config),
      checkServerIdentity: identityCheck(config.cluster, [...new Set([...config.nodes, ...nodes])]),
    },
  };
}

import { hostAndPort } from '../../base/addresses.ts';
import type { ClientOptions } from '../../client/api.ts';
import type { Config } from '../../config/schema.ts';
import { identityCheck, readOperatorLogin } from './admin-client.ts';
import { createVerifiers } from './cluster-check.ts';
import type { ServerAccess } from './text-connection.ts';

/** As `clientAccess`, for commands that speak the protocol themselves. */
export async function loadNodeAccess(config: Config, nodes = config.nodes): Promise<ServerAccess[]> {
  const { user, password, tls = null } = await loadClientOptions(config);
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
 * How the client library reaches the client ports of a cluster: the addresses, and the certificate and the password
 * that the ports ask for.
 * @throws RaftkvError TLS_INVALID, AUTH_FILE_INVALID
 */
export async function loadClientOptions(
  config: Config,
): Promise<Pick<ClientOptions, 'nodes' | 'user' | 'password' | 'tls'>> {
  const { tls, authFile } = config;
  const access = {
    nodes: config.nodes.map(({ host, clientPort }) => hostAndPort(host, clientPort)),
    ...(authFile !== undefined && (await readOperatorLogin(authFile))),
  };
  if (tls === undefined || tls.clients === 'plain') return access;
  const { readOperatorTls } = await import('../../config/tls-files.ts');
  return {
    ...access,
    tls: { ...readOperatorTls(tls, config), checkServerIdentity: identityCheck(config.cluster, config.nodes) },
  };
}

import { readFileSync } from 'node:fs';
import { isWildcard } from '../base/addresses.ts';
import { packageFile } from '../base/package.ts';
import { hasOptionalHttpPort, httpListenHost, yieldsHttpPort } from '../config/http-port.ts';
import { type Config, listenHost, type NodeConfig } from '../config/schema.ts';
import type { ClientPort } from '../server/clients/client-port.ts';
import type { HttpPortOptions } from '../server/clients/connection-host.ts';
import type { ClusterView } from '../server/feed/types.ts';

/**
 * Returns null if the node has no HTTP port to open.
 * @param onUnavailable called if the node has to serve without its optional port
 */
export function httpOptionsOf(
  config: Config,
  node: NodeConfig,
  onUnavailable: (reason: string) => void,
): HttpPortOptions | null {
  if (node.httpPort === undefined) return null;
  if (yieldsHttpPort(config, node)) {
    onUnavailable(`httpPort ${node.httpPort} has another use in the configuration`);
    return null;
  }
  return {
    host: httpListenHost(config, node),
    port: node.httpPort,
    ownHost: node.host,
    origins: config.httpOrigins ?? [],
    readDataPage: () => readFileSync(packageFile('dist/data.html')),
    ...(hasOptionalHttpPort(config, node) && { onUnavailable }),
  };
}

/** Tells the live page where the data page is. Until an optional port is open, it may be another cluster's. */
export function advertiseHttpPort(config: Config, node: NodeConfig, clients: ClientPort | null): ClusterView['http'] {
  const port = hasOptionalHttpPort(config, node) ? clients?.httpPort : node.httpPort;
  if (!port) return undefined;
  const host = httpListenHost(config, node);
  const hasOwnAddress = !isWildcard(host) && host !== listenHost(node, 'admin');
  return { port, tls: (config.tls?.clients ?? 'plain') !== 'plain', ...(hasOwnAddress && { host }) };
}

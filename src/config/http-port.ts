import { isLoopback, isSameHost, isWildcard } from '../base/addresses.ts';
import { type Config, listenHost, type NodeConfig } from './schema.ts';

/**
 * Decides where a node serves HTTP. `raftkv init` and a first `raftkv spawn` add HTTP ports that nobody asked for, and
 * a script that edits the file may not know of them. They must not expose the data or keep a node from starting.
 */

/** Changing the port or choosing its address counts as asking for it. */
export function hasOptionalHttpPort({ optionalHttpPorts = [] }: Config, node: NodeConfig): boolean {
  return node.httpListenHost === undefined && optionalHttpPorts.some((port) => port === node.httpPort);
}

/** An optional port gets the narrower of the node's address and the client port's. */
export function httpListenHost(config: Config, node: NodeConfig): string {
  const host = listenHost(node, 'http');
  if (!hasOptionalHttpPort(config, node) || isLoopback(host)) return host;
  const clientHost = listenHost(node, 'client');
  // `::` covers both address families, but 0.0.0.0 only IPv4.
  const coversHost = isWildcard(clientHost) && (clientHost.includes(':') || !host.includes(':'));
  return coversHost ? host : clientHost;
}

/**
 * Whether the node leaves its optional HTTP port to another use in the same file. Just trying to listen would give the
 * port to whichever process starts first.
 */
export function yieldsHttpPort(config: Config, node: NodeConfig): boolean {
  if (!hasOptionalHttpPort(config, node)) return false;
  const { httpPort, host, id } = node;
  const needsPort = (other: NodeConfig) => {
    if ([other.clientPort, other.peerPort, other.adminPort, other.probePort].includes(httpPort)) return true;
    const goesFirst = other.id < id || !hasOptionalHttpPort(config, other);
    return other.httpPort === httpPort && isSameHost(other.host, host) && goesFirst;
  };
  return config.archive?.metricsPort === httpPort || config.nodes.some(needsPort);
}

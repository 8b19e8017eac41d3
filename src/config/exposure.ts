import { hostAndPort, isLoopback, type ListenOptions } from '../base/addresses.ts';
import { httpListenHost, yieldsHttpPort } from './http-port.ts';
import { UnsafeConfigError } from './problems.ts';
import { type Config, listenHost, type NodeConfig } from './schema.ts';

/**
 * Keeps a node from opening its data to the network by accident. A port that gives access to data must listen on
 * loopback or authenticate its clients, unless the configuration has `trustedNetwork`. The probe port shows no data.
 */

/** The ports that give access to data, each with the field of `tls` that has its mode. */
const TLS_FIELDS = { client: 'clients', http: 'clients', admin: 'admin', peer: 'peers' } as const;

type PortKind = keyof typeof TLS_FIELDS;

interface DataPort extends Pick<ListenOptions, 'host' | 'port' | 'portName' | 'setting'> {
  readonly kind: PortKind;
}

/**
 * @param findAddresses returns the addresses that a port binds. A name proves nothing: a machine's own name may resolve
 * to loopback, and `localhost` to a network address.
 * @throws UnsafeConfigError
 */
export async function requireProtectedPorts(
  config: Config,
  node: NodeConfig,
  findAddresses: (port: DataPort) => Promise<readonly string[]>,
): Promise<void> {
  if (config.trustedNetwork) return;
  const exposed: DataPort[] = [];
  const addressesByHost = new Map<string, readonly string[]>();
  for (const port of dataPortsOf(config, node)) {
    if (isAuthenticated(config, port.kind)) continue;
    const addresses = addressesByHost.get(port.host) ?? (await findAddresses(port));
    addressesByHost.set(port.host, addresses);
    const address = addresses.find((each) => !isLoopback(each));
    if (address !== undefined) exposed.push({ ...port, host: address });
  }
  if (exposed.length === 0) return;
  const ports = exposed.map(({ setting, host, port }) => `${setting} ${hostAndPort(host, port)}`);
  throw new UnsafeConfigError(
    `node ${node.id} would give its data to anyone on the network, without authentication, on ${ports.join(', ')}`,
    `${describeRemedy(config, exposed)} Or, if you trust everyone who can reach the node, set ` +
      'RAFTKV_TRUSTED_NETWORK=true, or with startNode, "trustedNetwork": true in its configuration. ' +
      'See docs/guides/security.md.',
  );
}

function dataPortsOf(config: Config, node: NodeConfig): DataPort[] {
  const describe = (kind: PortKind, port: number, host = listenHost(node, kind)): DataPort => ({
    kind,
    host,
    port,
    portName: `${kind === 'http' ? 'HTTP' : kind} port`,
    setting: `${kind}Port`,
  });
  const ports = [
    describe('client', node.clientPort),
    describe('peer', node.peerPort),
    describe('admin', node.adminPort),
  ];
  if (node.httpPort === undefined || yieldsHttpPort(config, node)) return ports;
  return [...ports, describe('http', node.httpPort, httpListenHost(config, node))];
}

/** Nodes do not log in to each other, so passwords leave the peer port open. */
function isAuthenticated({ tls, authFile }: Config, kind: PortKind): boolean {
  return tls?.[TLS_FIELDS[kind]] === 'mutual' || (authFile !== undefined && kind !== 'peer');
}

/** Names the safest way first. */
function describeRemedy(config: Config, exposed: readonly DataPort[]): string {
  const others = exposed.filter(({ kind }) => kind !== 'peer');
  if (config.nodes.length > 1 || others.length === exposed.length)
    return `To protect the node, ${describeProtection(config, exposed)}`;
  const closePeerPort = 'Set "peerListenHost": "127.0.0.1" for the node, because a single node has no peers.';
  return others.length > 0
    ? `${closePeerPort} For the other ports, ${describeProtection(config, others)}`
    : `${closePeerPort} If you plan to add nodes, ${describeProtection(config, exposed)}`;
}

function describeProtection({ tls }: Config, exposed: readonly DataPort[]): string {
  const fields = new Set(exposed.map(({ kind }) => `tls.${TLS_FIELDS[kind]}`));
  const certificates =
    tls === undefined
      ? 'add the TLS setting that `raftkv certs` prints'
      : `set ${[...fields].join(' and ')} to "mutual"`;
  return fields.has('tls.peers')
    ? `${certificates}; passwords do not protect the peer port.`
    : `${certificates}, or add an authFile.`;
}

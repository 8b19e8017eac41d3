/** What `raftkv spawn` announces: the running cluster and how to use it, or what it is waiting for. */

import { isIP } from 'node:net';
import { relative } from 'node:path';
import { hostAndPort, isLoopback, isWildcard } from '../../../base/addresses.ts';
import { nodesText } from '../../../base/format.ts';
import type { Logger } from '../../../base/logger.ts';
import { thisPlatform } from '../../../base/platform.ts';
import { printable } from '../../../base/printable.ts';
import { shellQuote } from '../../../base/shell.ts';
import { httpListenHost } from '../../../config/http-port.ts';
import { type Config, listenHost, type NodeConfig } from '../../../config/schema.ts';
import { formatTable } from '../../terminal/output.ts';
import type { SpawnedCluster } from './spawned-cluster.ts';

/** Formats the node table and sample commands for a terminal. `file` is the path of the configuration. */
export function describeCluster(config: Config, view: SpawnedCluster, file: string): string {
  const leader = view.leader;
  const hasHttp = config.nodes.some((node) => view.httpPortOf(node) !== undefined);
  const rows = config.nodes.map((node) => [
    String(node.id),
    String(view.pidOf(node.id) ?? '-'),
    hostAndPort(reachableHost(node, listenHost(node, 'client')), node.clientPort),
    String(node.peerPort),
    String(node.adminPort),
    ...(hasHttp ? [String(view.httpPortOf(node) ?? '')] : []),
    node.id === leader ? 'leads' : view.stateOf(node.id) === 'serving' ? 'follows' : view.stateOf(node.id),
  ]);
  const table = formatTable([['node', 'pid', 'clients', 'peers', 'admin', ...(hasHttp ? ['http'] : []), ''], ...rows]);
  // The netcat example does not work with TLS or passwords, and Windows has no netcat.
  const isOpen = config.authFile === undefined && (config.tls?.clients ?? 'plain') === 'plain';
  const node = config.nodes.find(({ id }) => view.stateOf(id) === 'serving');
  const tryIt =
    isOpen && node && thisPlatform.shell === 'posix'
      ? `${sampleLine(node)}\nIn telnet or nc, type help for the syntax.`
      : 'raftkv cli set a hello';
  const watchIt = pageAddress(config, view) ?? 'raftkv top';
  const dataPage = dataPageAddress(config, view);
  return `
Cluster ${config.cluster} is serving.

${indent(table)}
${describeNonMembers(config, view.nonMembers)}${describeUnlistedVoters(config, view.unlistedVoters)}
Config:   ${printable(file)}
Data:     ${printable(config.dataDir)}
Watch it: ${watchIt}${dataPage === null ? '' : `\nBrowse:   ${dataPage}`}
Try it:
${indent(tryIt)}

Press Ctrl-C to stop. The data is kept.

`;
}

/** The same as `describeCluster`, as log lines. */
export function logCluster(logger: Logger, config: Config, view: SpawnedCluster): void {
  const { nonMembers, unlistedVoters } = view;
  logger.info(servingFields(config, view), 'the cluster is serving');
  if (nonMembers.length > 0) logger.warn({}, `${nonMembersText(nonMembers)} To grow it, run \`raftkv member add ID\`.`);
  if (unlistedVoters.length > 0)
    logger.warn({}, `${unlistedVotersText(unlistedVoters)} List them, or run \`raftkv member remove ID\`.`);
}

function servingFields(config: Config, view: SpawnedCluster): object {
  const nodes = config.nodes.map(({ id, host, clientPort, peerPort, adminPort, httpPort }) => ({
    id,
    host,
    clientPort,
    peerPort,
    adminPort,
    httpPort: view.httpPortOf({ id, httpPort }),
    state: view.stateOf(id),
  }));
  return {
    cluster: config.cluster,
    leader: view.leader,
    page: pageAddress(config, view),
    dataPage: dataPageAddress(config, view),
    nodes,
  };
}

/** Returns the URL of a serving node's live page, or null if there is none or it requires a client certificate. */
function pageAddress(config: Config, view: SpawnedCluster): string | null {
  const security = config.tls?.admin ?? 'plain';
  const node = config.nodes.find(({ id }) => view.stateOf(id) === 'serving');
  if (security === 'mutual' || node === undefined) return null;
  const host = reachableHost(node, listenHost(node, 'admin'));
  return `${security === 'plain' ? 'http' : 'https'}://${hostAndPort(host, node.adminPort)}/`;
}

/** The same for the data page, which needs a node with an HTTP port. */
function dataPageAddress(config: Config, view: SpawnedCluster): string | null {
  const security = config.tls?.clients ?? 'plain';
  const node = config.nodes.find((each) => view.httpPortOf(each) !== undefined && view.stateOf(each.id) === 'serving');
  if (security === 'mutual' || node?.httpPort === undefined) return null;
  const host = reachableHost(node, httpListenHost(config, node));
  return `${security === 'plain' ? 'http' : 'https'}://${hostAndPort(host, node.httpPort)}/data`;
}

/** Prefers the node's `host`, which its certificate names, unless the port is restricted to another address. */
function reachableHost(node: NodeConfig, listening: string): string {
  const isDefault = listening === (node.listenHost ?? node.host);
  const mayResolveToIt = isIP(node.host) === 0 && isLoopback(node.host) === isLoopback(listening);
  return isDefault || isWildcard(listening) || mayResolveToIt ? node.host : listening;
}

function nonMembersText(ids: readonly number[]): string {
  return `The cluster was created without ${nodesText(ids)}.`;
}

function describeNonMembers(config: Config, ids: readonly number[]): string {
  if (ids.length === 0) return '';
  return `
${nonMembersText(ids)}
To grow it and keep the data, run this in a second terminal, in this directory:
${indent(ids.map((id) => `raftkv member add ${id}`).join('\n'))}
${describeFreshStart(config)}`;
}

function unlistedVotersText(ids: readonly number[]): string {
  return `The cluster's majority also counts ${nodesText(ids)}, which the configuration does not list.`;
}

function describeUnlistedVoters(config: Config, ids: readonly number[]): string {
  if (ids.length === 0) return '';
  return `
${unlistedVotersText(ids)}
Unless they run elsewhere, the cluster tolerates fewer failures. List them again, or run this in a second terminal:
${indent(ids.map((id) => `raftkv member remove ${id}`).join('\n'))}
${describeFreshStart(config)}`;
}

/** `raftkv member remove` is no remedy yet, because it needs a majority too. */
export function describeUnlistedMajority(config: Config, ids: readonly number[]): string {
  return `
Waiting for a majority. ${unlistedVotersText(ids)}
Unless they run elsewhere, press Ctrl-C, list them again, and restart. Once the cluster serves, you can shrink it:
${indent(ids.map((id) => `raftkv member remove ${id}`).join('\n'))}
${describeFreshStart(config)}
`;
}

/** The same as `describeUnlistedMajority`, as a log line. */
export function logUnlistedMajority(logger: Logger, config: Config, ids: readonly number[]): void {
  const remedy = `List them again, or start a separate cluster with \`${freshStartCommand(config)}\`.`;
  logger.warn({}, `waiting for a majority. ${unlistedVotersText(ids)} ${remedy}`);
}

function describeFreshStart(config: Config): string {
  return `Or press Ctrl-C, and start a separate cluster without the data:
  ${freshStartCommand(config)}
`;
}

function freshStartCommand({ dataDir }: Config): string {
  return `raftkv spawn --data-dir ${printable(shellQuote(relative('.', `${dataDir}-new`)))}`;
}

function sampleLine(node: NodeConfig): string {
  const host = reachableHost(node, listenHost(node, 'client'));
  return `printf 'set a 0 0 5\\r\\nhello\\r\\nget a\\r\\nquit\\r\\n' | nc ${host} ${node.clientPort}`;
}

function indent(text: string): string {
  return text.replaceAll(/^/gm, '  ');
}

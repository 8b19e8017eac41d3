import { isIP } from 'node:net';
import { relative } from 'node:path';
import { hostAndPort, isLoopback, isWildcard } from '../../../base/addresses.ts';
import type { Clock } from '../../../base/clock.ts';
import { nodesText } from '../../../base/format.ts';
import { thisPlatform } from '../../../base/platform.ts';
import { printable } from '../../../base/printable.ts';
import { shellQuote } from '../../../base/shell.ts';
import { httpListenHost } from '../../../config/http-port.ts';
import { type Config, listenHost, type NodeConfig } from '../../../config/schema.ts';
import { formatTable } from '../../terminal/output.ts';
import type { Supervisor } from './supervisor.ts';

/**
 * Aggregates the states that the spawned nodes report, detects when the cluster is serving, and formats its summary.
 */

/** How long to wait for the remaining nodes once a majority is serving. A healthy startup takes less. */
const STRAGGLER_WAIT_MS_MAX = 1_500;

export type SpawnedNode = Pick<Supervisor, 'state' | 'leadership' | 'pid' | 'voters' | 'skipsHttpPort'>;
type NodesById = ReadonlyMap<number, SpawnedNode>;

export interface StartupListener {
  /** Called once: when all nodes are serving, or when a majority is and the wait for the rest times out. */
  onServing(): void;
  /** Called at most once, if the cluster is not serving because it needs some of these voters, which are not listed. */
  onMajorityUnlisted(ids: readonly number[]): void;
}

export class SpawnedCluster {
  readonly #nodes: NodesById;
  readonly #clock: Clock;
  readonly #listener: StartupListener;
  readonly #unknownIds: ReadonlySet<number>;
  #hasAnnouncedServing = false;
  #cancelWait: (() => void) | undefined;
  #cancelMajorityReport: (() => void) | undefined;

  constructor(nodes: NodesById, clock: Clock, listener: StartupListener, unknownIds = new Set<number>()) {
    this.#nodes = nodes;
    this.#clock = clock;
    this.#listener = listener;
    this.#unknownIds = unknownIds;
  }

  /** The nodes that wait to be added to the cluster. */
  get nonMembers(): number[] {
    return [...this.#unknownIds].filter((id) => !['serving', 'removed'].includes(this.stateOf(id)));
  }

  /** The voters that the configuration lacks, and that this spawner therefore does not run. */
  get unlistedVoters(): number[] {
    return this.#unlistedAmong(this.#servingNodes().flatMap((node) => node.voters));
  }

  /** The leader reported for the highest term; 0 if none is known. */
  get leader(): number {
    const known = [...this.#nodes.values()].map(({ leadership }) => leadership).filter(({ leader }) => leader !== 0);
    return known.sort((a, b) => b.term - a.term)[0]?.leader ?? 0;
  }

  stateOf(nodeId: number): Supervisor['state'] {
    return this.#nodes.get(nodeId)?.state ?? 'down';
  }

  pidOf(nodeId: number): number | undefined {
    return this.#nodes.get(nodeId)?.pid;
  }

  httpPortOf({ id, httpPort }: Pick<NodeConfig, 'id' | 'httpPort'>): number | undefined {
    return this.#nodes.get(id)?.skipsHttpPort ? undefined : httpPort;
  }

  close(): void {
    this.#hasAnnouncedServing = true;
    this.#cancelWait?.();
    this.#cancelMajorityReport?.();
  }

  /**
   * Calls `onServing` if the cluster is now serving. Must be called whenever a node's state changes.
   * @param hasTimedOut whether the wait for the remaining nodes has expired
   */
  checkServing(hasTimedOut = false): void {
    if (hasTimedOut) this.#cancelWait = undefined;
    const members = [...this.#nodes.values()].filter(({ state }) => state !== 'removed');
    const serving = this.#servingNodes().length;
    if (this.#hasAnnouncedServing) return;
    if (serving === 0) this.#checkListedMajority();
    if (serving <= (members.length - this.nonMembers.length) / 2) return;
    if (serving < members.length && !hasTimedOut) {
      this.#cancelWait ??= this.#clock.after(STRAGGLER_WAIT_MS_MAX, () => this.checkServing(true));
      return;
    }
    this.close();
    this.#listener.onServing();
  }

  /** Reports after a wait, because the other voters may run elsewhere, or a node's membership may be outdated. */
  #checkListedMajority(): void {
    const lacksMajority = ({ voters }: SpawnedNode) =>
      voters.length > 0 && this.#unlistedAmong(voters).length >= voters.length / 2;
    const node = [...this.#nodes.values()].find(lacksMajority);
    if (node === undefined) return;
    const ids = this.#unlistedAmong(node.voters);
    this.#cancelMajorityReport ??= this.#clock.after(STRAGGLER_WAIT_MS_MAX, () => {
      if (this.#servingNodes().length === 0) this.#listener.onMajorityUnlisted(ids);
    });
  }

  #servingNodes(): SpawnedNode[] {
    return [...this.#nodes.values()].filter(({ state }) => state === 'serving');
  }

  #unlistedAmong(voters: readonly number[]): number[] {
    return [...new Set(voters)].filter((id) => !this.#nodes.has(id)).sort((a, b) => a - b);
  }
}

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

/** Returns the URL of a serving node's live page, or null if there is none or it requires a client certificate. */
export function pageAddress(config: Config, view: SpawnedCluster): string | null {
  const security = config.tls?.admin ?? 'plain';
  const node = config.nodes.find(({ id }) => view.stateOf(id) === 'serving');
  if (security === 'mutual' || node === undefined) return null;
  const host = reachableHost(node, listenHost(node, 'admin'));
  return `${security === 'plain' ? 'http' : 'https'}://${hostAndPort(host, node.adminPort)}/`;
}

/** The same for the data page, which needs a node with an HTTP port. */
export function dataPageAddress(config: Config, view: SpawnedCluster): string | null {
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

function describeNonMembers(config: Config, ids: readonly number[]): string {
  if (ids.length === 0) return '';
  return `
The cluster was created without ${nodesText(ids)}.
To grow it and keep the data, run this in a second terminal, in this directory:
${indent(ids.map((id) => `raftkv member add ${id}`).join('\n'))}
${describeFreshStart(config)}`;
}

export function unlistedVotersText(ids: readonly number[]): string {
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

function describeFreshStart(config: Config): string {
  return `Or press Ctrl-C, and start a separate cluster without the data:
  ${freshStartCommand(config)}
`;
}

export function freshStartCommand({ dataDir }: Config): string {
  return `raftkv spawn --data-dir ${printable(shellQuote(relative('.', `${dataDir}-new`)))}`;
}

function sampleLine(node: NodeConfig): string {
  const host = reachableHost(node, listenHost(node, 'client'));
  return `printf 'set a 0 0 5\\r\\nhello\\r\\nget a\\r\\nquit\\r\\n' | nc ${host} ${node.clientPort}`;
}

function indent(text: string): string {
  return text.replaceAll(/^/gm, '  ');
}

import type { AddressInfo, Server, Socket } from 'node:net';
import { isLoopback, isThisMachine, type ListenOptions, listen } from '../base/addresses.ts';
import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { createRateLimitedLog, type Logger, type RateLimitedLog } from '../base/logger.ts';
import type { TlsIdentity } from '../base/tls.ts';
import { FIRST_LEVEL } from '../base/versions.ts';
import { encodeHello, type LocalIdentity } from './handshake.ts';
import { PeerSocket, type PeerSocketContext, type PeerSocketOwner } from './peer-socket.ts';
import { PeerSet, type PeerStats } from './peers.ts';
import { createTlsSockets, plainSockets, type Sockets } from './sockets.ts';
import {
  type ConnectionProblem,
  DEFAULT_LIMITS,
  NO_PROBLEM,
  type PeerAddress,
  type Transport,
  type TransportEvents,
  type TransportLimits,
} from './types.ts';

/**
 * The TCP transport between the nodes of a cluster. It guarantees the following:
 *
 * - Each pair of nodes has one main connection, which is reestablished when lost. Frames arrive complete, verified, in
 *   order and exactly once, or the connection breaks. A peer whose process dies is detected immediately, and a silent
 *   peer within a few seconds.
 * - While the main connection is up, a separate snapshot connection keeps large frames from delaying urgent ones.
 *   Losing the snapshot connection does not affect the main connection, but losing the main connection closes both.
 * - Peers and their addresses may change at any time without affecting the connections to other peers.
 * - Only the expected node of the same cluster can connect, and only with a common protocol version. Otherwise both
 *   sides log the reason.
 * - A node that has this cluster's name but is not a peer is refused and reported, because an uninitialized node must
 *   know about it before bootstrapping.
 * - Unknown clients, invalid input and slow readers use a bounded number of sockets and bytes, and do not affect other
 *   connections.
 *
 * ```
 *   send ─▶ outbox ── one write per callback ─▶ socket ═══▶ peer      peer-socket.ts:     one socket's lifecycle
 *                                                                     peer-connection.ts: one channel to one peer
 *   onFrame ◀─ decoder ◀──────────────────────  socket ◀═══ peer      peers.ts:           all peers, both channels
 *   onPeerConnected ◀─ peer connection ◀─ handshake ◀─ dialed (by the higher id) or accepted (by the lower id)
 * ```
 *
 * With `tls`, connections are encrypted and each side must present its node's certificate. Without it, peers are not
 * authenticated, so the peer ports must be on a private network.
 */
export interface TcpTransportOptions {
  readonly selfId: number;
  readonly clusterName: string;
  /** The cluster id of this node's data directory, or empty if it has none. */
  readonly clusterId: string;
  /** The random number that identifies this process (docs/internals/design/raft.md, "Proposer sessions"). */
  readonly incarnation: number;
  /** The address to listen on. With port 0, the system chooses a free port; see `TcpTransport.port`. */
  readonly listen: Pick<ListenOptions, 'host' | 'port' | 'lookup'>;
  /** The initial peers, used until `setPeers` is called. An entry for this node itself is ignored. */
  readonly peers: readonly PeerAddress[];
  /** Where each peer listens according to the configuration, by id. Only explains why a peer is unreachable. */
  readonly listenHosts?: ReadonlyMap<number, string>;
  readonly clock: Clock;
  /** Returns a uniformly distributed random number in [0, 1). */
  readonly random: () => number;
  readonly logger: Logger;
  readonly limits?: Partial<TransportLimits>;
  /** This node's TLS identity. If null or absent, connections are not encrypted. */
  readonly tls?: TlsIdentity | null;
  /** Aborts waiting for the listening port; see `ListenOptions`. */
  readonly signal?: AbortSignal;
}

interface TransportStats {
  readonly peers: readonly PeerStats[];
  /** Number of incoming connections whose handshake is in progress. */
  readonly pendingHandshakes: number;
  /** Number of incoming connections that closed before completing the handshake, for any reason. */
  readonly rejected: number;
  /**
   * How many of the `rejected` connections were refused by either side, and how many were evicted at the handshake
   * limit.
   */
  readonly refusals: number;
  readonly evictions: number;
}

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  readonly #limits: TransportLimits;
  readonly #localIdentity: LocalIdentity & { clusterId: string; level: number };
  readonly #rateLimitedLog: RateLimitedLog;
  #initialPeers: readonly PeerAddress[];
  #removedIds: ReadonlySet<number> = new Set();
  /** Null until `start` is called. */
  #peers: PeerSet | null = null;
  #listener: Server | null = null;
  #sockets: Sockets = plainSockets;
  #isStopping = false;

  /** Incoming sockets whose handshake is in progress, oldest first. Limited to `pendingHandshakesMax`. */
  readonly #handshakingSockets = new Set<PeerSocket>();
  readonly #handshakeCallbacks: PeerSocketOwner = {
    onUp: (connection) => this.#handleHandshakeSuccess(connection),
    onData() {},
    onClosed: (connection, cause) => this.#handleHandshakeFailure(connection, cause),
  };
  readonly #counters = { rejected: 0, refusals: 0, evictions: 0 };

  /** @throws RaftkvError CONFIG_INVALID if the cluster name is too long for a hello */
  constructor(options: TcpTransportOptions) {
    const { selfId, clusterName, incarnation, clock, logger } = options;
    this.#options = options;
    this.#limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#initialPeers = options.peers;
    this.#localIdentity = {
      selfId,
      clusterName,
      incarnation,
      isPeer: (id) => this.#peers?.get(id) !== undefined,
      isRemoved: (id) => this.#removedIds.has(id),
      isIdInUse: (id, incarnation) => this.#peers?.get(id)?.main.isIdInUse(incarnation) ?? false,
      clusterId: options.clusterId,
      level: FIRST_LEVEL,
    };
    encodeHello(this.#localIdentity, selfId);
    this.#rateLimitedLog = createRateLimitedLog(clock, logger, this.#limits.repeatedWarningMs);
  }

  async start(events: TransportEvents): Promise<void> {
    const { clock, random, logger, tls, clusterName, listenHosts, signal } = this.#options;
    const limits = this.#limits;
    const rateLimitedLog = this.#rateLimitedLog;
    if (tls) {
      const guard = { clock, rateLimitedLog, portName: 'the peer port', handshakeMsMax: limits.handshakeMsMax };
      this.#sockets = await createTlsSockets(tls, clusterName, guard);
    }
    const sockets = this.#sockets;
    const context = { local: this.#localIdentity, clock, limits, sockets, random, logger, rateLimitedLog, events };
    const listener = sockets.createListener((socket) => this.#accept(socket, context));
    const endpoint = { ...this.#options.listen, backlog: limits.backlog };
    await listen(listener, { ...endpoint, portName: 'peer port', setting: 'peerPort', clock, logger, signal });
    this.#warnIfUnreachable((listener.address() as AddressInfo).address);
    this.#listener = listener;
    this.#listener.on('error', (error) => rateLimitedLog.warn('listener', error, {}));
    this.#peers = new PeerSet({ ...context, listenHosts });
    this.#peers.set(this.#initialPeers, this.#removedIds);
  }

  /** Debian resolves a machine's own name to 127.0.1.1. An explicit loopback address is taken to be deliberate. */
  #warnIfUnreachable(address: string): void {
    const { listen: endpoint, peers, logger } = this.#options;
    if (!isLoopback(address) || isLoopback(endpoint.host)) return;
    if (peers.every(({ host }) => host === endpoint.host || isThisMachine(host))) return;
    logger.warn(
      { address, remedy: "Set this node's listenHost in cluster.json to an address that its peers can reach." },
      `${endpoint.host} resolves to a loopback address here, so nodes on other machines cannot connect`,
    );
  }

  send(peer: number, parts: readonly Buffer[]): boolean {
    return this.#peers?.get(peer)?.main.send(parts) ?? false;
  }

  isUp(peer: number): boolean {
    return this.#peers?.get(peer)?.main.isUp ?? false;
  }

  problemOf(peer: number): ConnectionProblem {
    return this.#peers?.get(peer)?.main.problem ?? NO_PROBLEM;
  }

  sendSnapshotFrame(peer: number, parts: readonly Buffer[]): boolean {
    return this.#peers?.get(peer)?.bulk.send(parts) ?? false;
  }

  setPeers(wanted: readonly PeerAddress[], removedIds: readonly number[]): void {
    this.#initialPeers = wanted;
    this.#removedIds = new Set(removedIds);
    this.#peers?.set(wanted, this.#removedIds);
  }

  setClusterId(clusterId: string): void {
    this.#localIdentity.clusterId = clusterId;
    for (const connection of [...this.#handshakingSockets]) connection.close(null);
    this.#peers?.reconnect(new Error('this node has joined a cluster and is reconnecting with the cluster id'));
  }

  setLevel(level: number): void {
    this.#localIdentity.level = level;
    this.#peers?.disconnectRefusedPeers();
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    for (const connection of [...this.#handshakingSockets]) connection.close(null);
    const closed = this.#listener === null ? null : closeServer(this.#listener);
    this.#listener = null;
    this.#sockets.abortHandshakes();
    await this.#peers?.stop();
    await closed;
  }

  /** The listening port, or 0 if the transport is not listening. */
  get port(): number {
    const address = this.#listener?.address() as AddressInfo | null | undefined;
    return address?.port ?? 0;
  }

  stats(): TransportStats {
    return { peers: this.#peers?.stats() ?? [], pendingHandshakes: this.#handshakingSockets.size, ...this.#counters };
  }

  /** Uses this certificate for new connections. Has no effect without TLS. */
  replaceIdentity(identity: TlsIdentity): void {
    this.#sockets.replaceIdentity(identity);
  }

  #accept(socket: Socket, context: PeerSocketContext): void {
    const [oldest] = this.#handshakingSockets;
    if (oldest !== undefined && this.#handshakingSockets.size >= this.#limits.pendingHandshakesMax) {
      this.#counters.evictions += 1;
      oldest.close(new Error('too many unfinished handshakes at the peer port'));
    }
    this.#handshakingSockets.add(new PeerSocket(socket, null, this.#handshakeCallbacks, context));
  }

  #handleHandshakeSuccess(connection: PeerSocket): void {
    this.#handshakingSockets.delete(connection);
    if (this.#peers?.get(connection.peerId)?.adopt(connection)) return;
    connection.close(new Error(`the connection of node ${connection.peerId} is no longer wanted`));
  }

  #handleHandshakeFailure(connection: PeerSocket, cause: Error | null): void {
    this.#handshakingSockets.delete(connection);
    if (this.#isStopping) return;
    this.#counters.rejected += 1;
    const code = cause instanceof RaftkvError ? cause.code : 'none';
    if (code === 'PEER_REFUSED') this.#counters.refusals += 1;
    // Treat a reset like a clean close. Port checks and reconnecting peers both cause resets.
    if (cause === null || 'syscall' in cause) return;
    // This is an expected probe from a peer that normally waits to be dialed, for example just before this node is
    // added.
    if (connection.localRefusal?.code === 'wrongDirection') return;
    if (connection.localRefusal !== null) this.#peers?.get(connection.peerId)?.main.recordRefusal(cause);
    const fields = { claimedPeer: connection.peerId, refusal: connection.localRefusal?.code };
    this.#rateLimitedLog.warn(`rejected connection ${code}`, cause, fields);
  }
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}

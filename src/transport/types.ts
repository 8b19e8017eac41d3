// The transport's interface, events and limits. It is implemented by `TcpTransport` and by the simulator's network.

import { REPEATED_WARNING_INTERVAL_MS } from '../base/logger.ts';

/**
 * The events that the transport reports: received frames, connects and disconnects. A frame is delivered whole, at most
 * once and in the order sent on its connection. Payloads are opaque to the transport.
 */
export interface TransportEvents {
  /**
   * Called for each frame received from a peer. The callee owns `frame`, and the transport never modifies it again.
   * Throwing MESSAGE_INVALID or FORMAT_UNSUPPORTED closes the connection; any other error is a bug and terminates the
   * process.
   */
  onFrame(peer: number, frame: Buffer): void;
  /**
   * Called when both sides have accepted the handshake. Frames sent on earlier connections may have been lost.
   *
   * @param clusterId the peer's cluster id for the lifetime of this connection, or empty if it has none
   * @param protocolMax the newest protocol version that the peer supports (docs/internals/formats.md)
   */
  onPeerConnected(peer: number, clusterId: string, protocolMax: number): void;
  /** Called when the connection is lost. If a new connection replaces it, this is called before `onPeerConnected`. */
  onPeerDisconnected(peer: number): void;
  /**
   * Like `onFrame`, for the snapshot connection: a second connection to the same peer that keeps large frames from
   * delaying the main connection. It can break while the main connection stays up. It is then reestablished quickly,
   * but frames sent on it may have been lost.
   */
  onSnapshotFrame(peer: number, frame: Buffer): void;
  onSnapshotConnectionUp(peer: number): void;
  /** Called when the peer refuses or closes a connection because this node was removed from the cluster. */
  onRemovalNotice(peer: number): void;
  /**
   * Called each time a node is refused for being neither a peer nor a removed member, although its cluster name,
   * cluster id and certificate match this cluster.
   *
   * @param clusterId the peer's cluster id, or empty if it has none
   */
  onUnknownPeer(peer: number, clusterId: string): void;
  /**
   * Called each time a connection is refused because the peer has a different cluster id (`text` names both ids), or
   * because the peer is already connected to another process with this node's id.
   */
  onForeignPeer(peer: number, text: string): void;
}

/** The id and network address of a peer. */
export interface PeerAddress {
  readonly id: number;
  readonly host: string;
  readonly port: number;
  /** An alternative address. Dialing alternates between the two addresses after each failure. */
  readonly fallback?: { readonly host: string; readonly port: number };
}

/** Why a peer is not connected. */
export interface ConnectionProblem {
  /** Whether one node refuses the other, which only a change of version, configuration or data directory can fix. */
  readonly refused: boolean;
  /** A human-readable reason. Empty before the first connection attempt. */
  readonly problem: string;
  /** The `RefusalCode` with which the peer refused this node, if it did. */
  readonly refusal?: string | undefined;
}

export const NO_PROBLEM: ConnectionProblem = { refused: false, problem: '' };

export interface Transport {
  /** Starts listening and dialing. @throws RaftkvError PORT_UNAVAILABLE */
  start(events: TransportEvents): Promise<void>;
  /**
   * Sends the concatenation of `parts` as one frame. The caller must not modify the buffers afterward. Returns false
   * and drops the frame if the connection is down or its send buffer is full. Frames sent during one event loop
   * callback are written together after it returns.
   *
   * @throws RaftkvError FRAME_INVALID if the frame is larger than `FRAME_BYTES_MAX`
   */
  send(peer: number, parts: readonly Buffer[]): boolean;
  isUp(peer: number): boolean;
  /** Returns why the last connection attempt by either side failed, or `NO_PROBLEM` while `peer` is connected. */
  problemOf(peer: number): ConnectionProblem;
  /** Like `send`, but uses the snapshot connection. */
  sendSnapshotFrame(peer: number, parts: readonly Buffer[]): boolean;
  /**
   * Sets the nodes to stay connected to. Connections to other nodes are closed after their queued frames are flushed. A
   * node in `removedIds` that tries to connect is told that it was removed. An entry for this node itself is ignored.
   */
  setPeers(peers: readonly PeerAddress[], removedIds: readonly number[]): void;
  /**
   * Call when this node's data directory first gets a cluster id. All connections are reestablished, so that both sides
   * of each know the other's cluster id.
   */
  setClusterId(clusterId: string): void;
  /** Sets the cluster level (docs/internals/formats.md). Peers that do not support it are disconnected and refused. */
  setLevel(level: number): void;
  /**
   * Stops listening and closes all connections after flushing queued frames, for at most `stopMsMax`. Reports no
   * events.
   */
  stop(): Promise<void>;
}

/** Default limits and timeouts for peer connections. */
export const DEFAULT_LIMITS = {
  /** Connect timeout, after which the peer is dialed again. A peer on the same network takes a few milliseconds. */
  connectMsMax: 1000,
  /** Handshake timeout: two round trips, with a margin for a busy event loop. */
  handshakeMsMax: 2000,
  /**
   * Maximum number of incoming connections with a handshake in progress, which bounds the file descriptors that unknown
   * clients can use. At the limit the oldest is closed: real peers finish within milliseconds, so it is unlikely to be
   * one.
   */
  pendingHandshakesMax: 64,
  /** The listen backlog, large enough for a burst of simultaneous connections. */
  backlog: 1024,
  /**
   * Send buffer capacity of a main connection. It holds seven maximum-size batches (9 MiB each), about half a second on
   * a gigabit network. If a peer falls further behind, frames are dropped and it later catches up from the log.
   */
  sendBufferBytesMax: 64 * 1024 * 1024,
  /**
   * Send buffer capacity of a snapshot connection, where the receiver requests each chunk: one maximum-size frame plus
   * a few chunks.
   */
  snapshotBufferBytesMax: 40 * 1024 * 1024,
  /** A ping is sent if nothing has been received on a connection for this long. */
  keepAliveMs: 1000,
  /**
   * The keep-alive interval of an idle snapshot connection. It is longer to avoid waking an idle node, since the main
   * connection already shows whether the peer is alive.
   */
  snapshotKeepAliveMs: 8000,
  /**
   * A connection is closed after this many consecutive keep-alive intervals without input. Counting intervals instead
   * of elapsed time keeps a process that was itself paused from closing its connections.
   */
  silentKeepAlivesMax: 5,
  /**
   * The initial redial delay, doubled after each failure. It is short because a restarting process comes back quickly.
   */
  redialMsMin: 10,
  /**
   * The maximum redial delay. It is below the default election timeout (300 ms), yet a dead peer is dialed only four to
   * eight times per second.
   */
  redialMsMax: 250,
  /**
   * The maximum redial delay after a refusal, which is longer because only a configuration change or restart can help.
   * It stays below three default election timeouts (900 ms), the time for which a single node listens before
   * bootstrapping a cluster.
   */
  refusedRedialMs: 800,
  /**
   * The maximum time that the non-dialing side waits before dialing a probe. No peer dials a node that was removed
   * while it was down, so the refusal of its probe is how it finds out. The minimum wait, half of this, exceeds
   * `redialMsMax` so that the regular dialer goes first. Like `refusedRedialMs`, it must be shorter than the listening
   * period before bootstrap.
   */
  probeMs: 800,
  /** A connection that lasts this long resets the redial backoff. A shorter one counts as a failure. */
  stableConnectionMs: 5000,
  /** How long to wait for queued frames to be flushed when the node stops or a peer is removed. */
  stopMsMax: 1000,
  /** Minimum interval between repeated warnings of the same kind about the same peer. */
  repeatedWarningMs: REPEATED_WARNING_INTERVAL_MS,
};

export type TransportLimits = Readonly<typeof DEFAULT_LIMITS>;

import { REPEATED_WARNING_MS } from '../base/logger.ts';

/**
 * What the transport reports: received frames, and links that come up or are lost. A frame arrives completely and once,
 * in the order in which frames were sent on its link, or not at all. The transport doesn't look into frames.
 */
export interface TransportEvents {
  /**
   * A frame of a peer was received. The callee owns `frame`, which doesn't change any more. If it throws
   * MESSAGE_INVALID or FORMAT_UNSUPPORTED, the link is closed; any other error is a bug and ends the process.
   */
  onFrame(peer: number, frame: Buffer): void;
  /**
   * A link is up: both ends have accepted the handshake. Frames that were sent on earlier links may have been lost.
   * `clusterId` is the cluster id of the peer's data directory while this link is up; empty if it has none.
   * `newestSpoken` is the newest version that the peer speaks (docs/versions.md).
   */
  onLinkUp(peer: number, clusterId: string, newestSpoken: number): void;
  /** The link was lost. If a new connection of the peer replaces the link, this is called before `onLinkUp`. */
  onLinkLost(peer: number): void;
  /**
   * The same for the bulk link: a second connection to the same peer for long frames that are not urgent, so that the
   * frames of the main link never wait for them. The bulk link may be lost while the main link stays up: then it is up
   * again soon, and frames that were sent on the last one may have been lost.
   */
  onBulkFrame(peer: number, frame: Buffer): void;
  onBulkUp(peer: number): void;
  /** The peer refused or closed a link because this node was removed from the cluster. */
  onSaysRemoved(peer: number): void;
  /**
   * A node asked for a link and was refused, because it is neither a peer nor a removed member. Its cluster name,
   * cluster id and certificate are those of this cluster. Called each time that it asks.
   */
  onUnknownPeer(peer: number): void;
  /**
   * A link was refused because the data directory of the peer belongs to another history than that of this node (`text`
   * names both cluster ids), or by the peer because it has a link with another process of this node's id. Called each
   * time that one of the two nodes asks for a link.
   */
  onForeignPeer(peer: number, text: string): void;
}

/** A node with which links are kept. */
export interface PeerAddress {
  readonly id: number;
  readonly host: string;
  readonly port: number;
  /** Another address, which is dialed when a dial at the first one has failed, and the first one again after that. */
  readonly fallback?: { readonly host: string; readonly port: number };
}

/** Why there is no link to a peer. */
export interface ConnectionProblem {
  /** One of the two nodes refuses the other: only another program, configuration or data directory can help. */
  readonly refused: boolean;
  /** For people; empty before the first attempt. */
  readonly problem: string;
}

export const NO_PROBLEM: ConnectionProblem = { refused: false, problem: '' };

export interface Transport {
  /**
   * Begins to listen and to dial.
   * @throws RaftkvError PORT_UNAVAILABLE
   */
  start(events: TransportEvents): Promise<void>;
  /**
   * Sends one frame that consists of `parts`, which the caller must not change afterwards. Returns false and drops the
   * frame if the link is down or its buffer is full. All frames that one callback of the event loop sends are written
   * together when the callback has returned.
   * @throws RaftkvError FRAME_INVALID if the frame is longer than `FRAME_BYTES_MAX`
   */
  send(peer: number, parts: readonly Buffer[]): boolean;
  isUp(peer: number): boolean;
  /**
   * Why the last attempt to make the link to `peer` failed, of this node or of the peer; `NO_PROBLEM` while it is up.
   */
  problemOf(peer: number): ConnectionProblem;
  /** Sends a frame on the bulk link; otherwise like `send`. */
  sendBulk(peer: number, parts: readonly Buffer[]): boolean;
  /**
   * Sets the nodes with which links are kept. Links to other nodes are closed after the frames sent to them were
   * written. A node of `removedIds` that asks for a link is told that it was removed. An entry for this node itself is
   * ignored.
   */
  setPeers(peers: readonly PeerAddress[], removedIds: readonly number[]): void;
  /**
   * To be called when the data directory of this node, which had no cluster id, has received one. All connections are
   * closed and made again. So both ends of every link know each other's cluster id.
   */
  setClusterId(clusterId: string): void;
  /** The cluster has risen to `level` (docs/versions.md): there are no links with programs that don't speak it. */
  setLevel(level: number): void;
  /**
   * Stops listening, and closes all links after the sent frames were written or `stopMsMax` has passed. Reports no
   * events.
   */
  stop(): Promise<void>;
}

/** The limits of the peer links. */
export const DEFAULT_LIMITS = {
  /**
   * The time limit of opening a connection: a peer on the same network takes a few ms. After it, the peer is dialed
   * again.
   */
  connectMsMax: 1000,
  /** The time limit of a handshake on an open connection: two round trips, with room for a busy event loop. */
  handshakeMsMax: 2000,
  /**
   * The number of accepted connections with unfinished handshakes. At the limit the oldest one is closed: a peer
   * finishes within a few ms, so the oldest is most likely not a peer. Bounds the file descriptors of unknown clients.
   */
  pendingHandshakesMax: 64,
  /** The number of connections that the system keeps until they are accepted: enough for many at the same time. */
  backlog: 1024,
  /**
   * The bytes that wait to be sent on one link. Room for seven of the largest batches (9 MiB), which take about half a
   * second on a gigabit network. If a peer is further behind, frames are dropped, and later it gets the entries from
   * the log.
   */
  sendBufferBytesMax: 64 * 1024 * 1024,
  /**
   * The same for a bulk link, on which the receiver requests piece after piece: room for one frame of the maximum
   * length and some pieces of a snapshot.
   */
  snapshotBufferBytesMax: 40 * 1024 * 1024,
  /** If nothing was received on a link for this long, a ping is sent. */
  keepAliveMs: 1000,
  /**
   * The same for a bulk link that is not in use. It is longer, because the main link shows whether the peer lives.
   * Pings every second, with their timers and answers, were a tenth of what an idle node woke for.
   */
  snapshotKeepAliveMs: 8000,
  /**
   * A link is closed after this many intervals of `keepAliveMs` in a row in which nothing was received. Intervals are
   * counted rather than time measured, so that a process that was paused itself doesn't close its links.
   */
  silentKeepAlivesMax: 5,
  /**
   * The first wait before dialing again, doubled after each failure. Short, because a restarting process is back soon.
   */
  redialMsMin: 10,
  /**
   * The longest wait before dialing again. Shorter than the default election timeout (300 ms), and still a dead peer is
   * dialed only four to eight times a second.
   */
  redialMsMax: 250,
  /**
   * The longest wait after a refusal. It is longer, because only a change of the configuration or a restart can help.
   * It is below three default election timeouts (900 ms), for which a node that would bootstrap a cluster alone listens
   * for others.
   */
  refusedRedialMs: 800,
  /**
   * The longest wait of a node that waits to be dialed before it sends a probe (dials by itself). If it was removed
   * while it was down, no peer dials it, and the refusal of the probe says why. The shortest wait, half of it, is
   * longer than `redialMsMax`, so that a peer that dials comes first. It is not longer than `refusedRedialMs`, for the
   * same reason.
   */
  probeMs: 800,
  /**
   * If a link was up for this long, its loss resets the wait before dialing again. A shorter one counts as a failure.
   */
  stableConnectionMs: 5000,
  /** How long sent frames may take to be written when the node stops or the peer is removed. */
  stopMsMax: 1000,
  /** A warning of the same kind about the same peer is logged at most this often. */
  repeatedWarningMs: REPEATED_WARNING_MS,
};

export type TransportLimits = Readonly<typeof DEFAULT_LIMITS>;

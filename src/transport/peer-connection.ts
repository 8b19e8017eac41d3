// A long-lived connection to one peer on one channel. It dials with backoff, replaces failed sockets and keeps
// statistics.

import { RaftkvError } from '../base/errors.ts';
import type { Logger, RateLimitedLog } from '../base/logger.ts';
import { describeDialFailure, findFamilyMismatch, unreachableError } from './dial-failure.ts';
import type { Channel, Refusal, RefusalCode } from './handshake.ts';
import {
  isPeerProtocolError,
  PeerSocket,
  type PeerSocketContext,
  type PeerSocketOwner,
  type Traffic,
} from './peer-socket.ts';
import { type ConnectionProblem, NO_PROBLEM, type PeerAddress } from './types.ts';

/** Statistics of one peer connection, summed over all the sockets that it has used. */
export interface ConnectionStats extends Traffic {
  readonly up: boolean;
  /** Number of frames that `send` dropped because the connection was down or its send buffer was full. */
  readonly drops: number;
  /** Number of times the connection was reestablished. */
  readonly reconnects: number;
  /** Number of times either side refused the connection. */
  readonly refusals: number;
  /** Number of times the connection was closed because the peer sent an invalid frame or message. */
  readonly invalidFrames: number;
  readonly bufferedBytes: number;
}

export interface PeerConnectionContext extends PeerSocketContext {
  readonly random: () => number;
  readonly logger: Logger;
  readonly rateLimitedLog: RateLimitedLog;
  /** See `TcpTransportOptions`. */
  readonly listenHosts: ReadonlyMap<number, string> | undefined;
  /**
   * Called just before a connection comes up, to deliver pending disconnect events first. Their handlers may release
   * this connection too.
   */
  readonly flushDisconnectEvents: () => void;
}

export interface PeerConnectionOwner {
  /** Returns the address to use for the next dial. */
  address(): PeerAddress;
  /** Called when a dial fails before or during the handshake. */
  onDialFailed(): void;
  onUp(connection: PeerSocket): void;
  onLost(): void;
  onFrame(frame: Buffer): void;
  /** Called when the peer refuses this node. Dialing continues. */
  onRefused(refusal: Refusal): void;
}

/**
 * Number of consecutive failed dials before a warning is logged. They take up to a second, which allows for a peer that
 * is starting at the same time.
 */
const DIAL_FAILURES_BEFORE_WARNING = 8;
/** Caps the backoff exponent so that the result stays finite. The delay reaches `redialMsMax` much earlier. */
const BACKOFF_EXPONENT_MAX = 16;

const NO_TRAFFIC: Traffic = { bytesIn: 0, bytesOut: 0, framesIn: 0, framesOut: 0 };

/**
 * A self-healing connection to one peer. The node with the higher id dials and redials, while the other waits for
 * incoming sockets. The owner is notified whenever the connection comes up or is lost.
 */
export class PeerConnection {
  readonly #peerId: number;
  readonly #channel: Channel;
  readonly #owner: PeerConnectionOwner;
  readonly #context: PeerConnectionContext;
  readonly #socketOwner: PeerSocketOwner;
  /**
   * Whether this node is the one that dials. The higher id dials, so that two nodes never connect to each other
   * simultaneously.
   */
  readonly #isDialer: boolean;
  readonly #counters = { drops: 0, refusals: 0, invalidFrames: 0, connects: 0 };
  /** Total traffic of the sockets that have already closed. */
  #closedSocketsTraffic: Traffic = NO_TRAFFIC;
  #peerIncarnation = 0;
  /** Why the last connection attempt failed, or `NO_PROBLEM` while the connection is up. */
  #lastProblem = NO_PROBLEM;

  /** The established socket and the socket being dialed. At most one of them is non-null. */
  #establishedSocket: PeerSocket | null = null;
  #dialingSocket: PeerSocket | null = null;
  #cancelRedial: (() => void) | null = null;
  /** Whether the connection should be reestablished when it is lost. */
  #shouldReconnect = false;

  #upSinceMs = 0;
  /** Whether the current socket was established before both nodes had a cluster id. It is replaced once they do. */
  #wasOpenedWithoutClusterId = false;
  /** Number of consecutive connections that lasted less than `stableConnectionMs`. */
  #shortLivedConnections = 0;
  /** The backoff exponent: consecutive short-lived connections plus the failed dials since the last connection. */
  #backoffExponent = 0;

  constructor(peerId: number, channel: Channel, owner: PeerConnectionOwner, context: PeerConnectionContext) {
    this.#peerId = peerId;
    this.#channel = channel;
    this.#owner = owner;
    this.#context = context;
    this.#isDialer = context.local.selfId > peerId;
    this.#socketOwner = {
      onUp: (connection) => this.#handleDialSuccess(connection),
      onData: (_, frame) => owner.onFrame(frame),
      onClosed: (connection, cause) => this.#handleClose(connection, cause),
    };
  }

  get isUp(): boolean {
    return this.#establishedSocket !== null;
  }

  /** See `Transport.problemOf`. */
  get problem(): ConnectionProblem {
    return this.#lastProblem;
  }

  /** The peer's incarnation when it last connected, or 0 if it never has. */
  get incarnation(): number {
    return this.#peerIncarnation;
  }

  /** Why the connected peer would be refused if it connected now, or null. */
  get recheckedRefusal(): Refusal | null {
    return this.#establishedSocket?.recheckedRefusal ?? null;
  }

  /** Whether a process with a different incarnation is connected as this peer; see `LocalIdentity`. */
  isIdInUse(incarnation: number): boolean {
    return this.isUp && incarnation !== this.#peerIncarnation;
  }

  /** Connects, and keeps reconnecting until `drop` or `release` is called. */
  open(): void {
    this.#shouldReconnect = true;
    this.#backoffExponent = 0;
    if (this.#establishedSocket !== null || this.#dialingSocket !== null) return;
    if (this.#isDialer) this.#dial();
    else this.#scheduleRedial(false);
  }

  /** Adopts an incoming socket that has completed its handshake, replacing the current socket. */
  adopt(connection: PeerSocket): void {
    connection.setOwner(this.#socketOwner);
    // Closing the old socket reports the disconnect before the new connection is reported.
    this.#establishedSocket?.close(new Error('replaced by a newer connection from the peer'));
    this.#context.flushDisconnectEvents();
    // The owner may have released the peer in response to those events.
    if (this.#shouldReconnect) this.#activate(connection);
    else connection.close(null);
  }

  /**
   * Records that this node refused the peer's connection attempt. If both sides refuse, the peer's reason is kept, so
   * that the reported problem does not alternate.
   */
  recordRefusal(cause: Error): void {
    if (!this.isUp && !this.#lastProblem.refused) this.#lastProblem = { refused: true, problem: cause.message };
  }

  send(parts: readonly Buffer[]): boolean {
    if (this.#establishedSocket?.send(parts)) return true;
    this.#counters.drops += 1;
    return false;
  }

  /** Closes the current socket and reconnects, unless the connection has been dropped or released. */
  reconnect(cause: Error): void {
    this.#abandonDial();
    if (this.#establishedSocket !== null) this.#establishedSocket.close(cause);
    else if (this.#shouldReconnect) this.open();
  }

  /**
   * Closes the connection immediately and reports the disconnect if it was up. It stays down until `open` is called.
   */
  drop(cause: Error): void {
    this.#shouldReconnect = false;
    this.#abandonDial();
    this.#establishedSocket?.close(cause);
  }

  /**
   * Closes the connection gracefully, without reporting a disconnect. Queued frames and `reason` are flushed first, for
   * at most `stopMsMax`. Resolves when the socket is closed; `open` may be called again before then.
   */
  release(reason: Refusal | null): Promise<void> {
    this.#shouldReconnect = false;
    this.#abandonDial();
    const last = this.#establishedSocket;
    this.#establishedSocket = null;
    if (last === null) return Promise.resolve();
    this.#closedSocketsTraffic = addTraffic(this.#closedSocketsTraffic, last.traffic);
    return closeGracefully(last, reason, this.#context);
  }

  stats(): ConnectionStats {
    const { connects, ...counters } = this.#counters;
    const current = this.#establishedSocket;
    return {
      up: current !== null,
      ...addTraffic(this.#closedSocketsTraffic, current?.traffic ?? NO_TRAFFIC),
      ...counters,
      reconnects: Math.max(0, connects - 1),
      bufferedBytes: current?.bufferedBytes ?? 0,
    };
  }

  readonly #dial = (): void => {
    this.#cancelRedial = null;
    const dialed = { id: this.#peerId, channel: this.#channel };
    const socket = this.#context.sockets.dial(this.#owner.address(), () => connection.onConnected());
    const connection = new PeerSocket(socket, dialed, this.#socketOwner, this.#context);
    this.#dialingSocket = connection;
  };

  #scheduleRedial(refused: boolean): void {
    const { limits } = this.#context;
    const doubled = limits.redialMsMin * 2 ** Math.min(this.#backoffExponent, BACKOFF_EXPONENT_MAX);
    const longest = refused ? limits.refusedRedialMs : Math.min(limits.redialMsMax, doubled);
    this.#backoffExponent += 1;
    if (this.#isDialer) this.#redialAfter(longest);
    // The node that normally waits to be dialed sends a probe instead, so that a refusal can tell it if it was removed.
    else if (this.#channel === 'main') this.#redialAfter(limits.probeMs);
  }

  #redialAfter(longestMs: number): void {
    const { clock, random } = this.#context;
    this.#cancelRedial?.();
    this.#cancelRedial = clock.after(longestMs * (0.5 + random() / 2), this.#dial);
  }

  #abandonDial(): void {
    this.#cancelRedial?.();
    this.#cancelRedial = null;
    const abandoned = this.#dialingSocket;
    this.#dialingSocket = null;
    abandoned?.close(null);
  }

  #handleDialSuccess(connection: PeerSocket): void {
    this.#context.flushDisconnectEvents();
    if (connection !== this.#dialingSocket) return;
    this.#dialingSocket = null;
    this.#activate(connection);
  }

  #activate(connection: PeerSocket): void {
    this.#abandonDial();
    const { clock, local } = this.#context;
    this.#establishedSocket = connection;
    this.#lastProblem = NO_PROBLEM;
    this.#upSinceMs = clock.monotonicMs();
    // Do not count dials that failed before the peer was listening. The peer may soon reconnect to join a new cluster,
    // and that should not be delayed by backoff.
    this.#backoffExponent = this.#shortLivedConnections;
    this.#counters.connects += 1;
    const { incarnation } = connection;
    const peer = this.#peerId;
    this.#wasOpenedWithoutClusterId = local.clusterId === '' || connection.peerClusterId === '';
    this.#logStateChange({ peer, incarnation, connected: true }, 'is up');
    this.#peerIncarnation = incarnation;
    this.#owner.onUp(connection);
  }

  #handleClose(connection: PeerSocket, cause: Error | null): void {
    this.#closedSocketsTraffic = addTraffic(this.#closedSocketsTraffic, connection.traffic);
    const wasCurrent = connection === this.#establishedSocket;
    if (!wasCurrent && connection !== this.#dialingSocket) return;
    this.#establishedSocket = null;
    this.#dialingSocket = null;
    const { clock, limits } = this.#context;
    if (wasCurrent) {
      const wasShort = clock.monotonicMs() - this.#upSinceMs < limits.stableConnectionMs;
      this.#shortLivedConnections = wasShort ? this.#shortLivedConnections + 1 : 0;
      if (!wasShort) this.#backoffExponent = 0;
    }
    this.#recordAndLogClose(cause, wasCurrent, connection.remoteRefusal?.code ?? null);
    if (!wasCurrent) this.#owner.onDialFailed();
    if (this.#shouldReconnect) this.#scheduleRedial(isRefusal(cause));
    if (wasCurrent) this.#owner.onLost();
    if (connection.remoteRefusal !== null) this.#owner.onRefused(connection.remoteRefusal);
  }

  #recordAndLogClose(cause: Error | null, wasCurrent: boolean, remoteRefusalCode: RefusalCode | null): void {
    const { rateLimitedLog, listenHosts } = this.#context;
    const address = this.#owner.address();
    const fields = { peer: this.#peerId, host: address.host, port: address.port };
    if (isRefusal(cause)) this.#counters.refusals += 1;
    if (isPeerProtocolError(cause)) this.#counters.invalidFrames += 1;
    // A `wrongDirection` refusal of a probe only shows that the peer is running, so it is not recorded as a problem.
    const isInformative = !wasCurrent && cause !== null && remoteRefusalCode !== 'wrongDirection';
    const refusal = remoteRefusalCode ?? undefined;
    if (isInformative) this.#lastProblem = { refused: isRefusal(cause), problem: describeDialFailure(cause), refusal };
    // An earlier connection shows that the families are no obstacle, for example because a proxy translates them.
    const mismatch =
      isInformative && this.#channel === 'main' && this.#counters.connects === 0
        ? findFamilyMismatch(address, listenHosts?.get(this.#peerId) ?? '', cause)
        : null;
    if (mismatch !== null) {
      this.#lastProblem = { refused: false, problem: mismatch.message };
      rateLimitedLog.warn(`peer ${this.#peerId} address family`, mismatch, fields);
      return;
    }
    // Do not log probes that fail or are refused for their direction, since both are expected.
    const wasProbe = !this.#isDialer && !wasCurrent && (!isRefusal(cause) || remoteRefusalCode === 'wrongDirection');
    if (wasProbe) return;
    if (cause instanceof RaftkvError)
      rateLimitedLog.warn(`peer ${this.#peerId} ${cause.code}`, cause, {
        ...fields,
        refusal: remoteRefusalCode ?? undefined,
      });
    if (wasCurrent) {
      this.#logStateChange({ ...fields, connected: false, why: cause?.message ?? 'closed by the peer' }, 'is lost');
      return;
    }
    if (cause instanceof RaftkvError || this.#backoffExponent < DIAL_FAILURES_BEFORE_WARNING) return;
    rateLimitedLog.warn(`peer ${this.#peerId} unreachable`, unreachableError(address, cause), fields);
  }

  /**
   * Logs a connect or disconnect. Snapshot connections and provisional connections use the debug level, because they
   * would flood the log when a cluster first starts.
   */
  #logStateChange(fields: object, change: string): void {
    const { logger } = this.#context;
    if (this.#channel === 'bulk') logger.debug(fields, `snapshot connection to peer ${change}`);
    else logger[this.#wasOpenedWithoutClusterId ? 'debug' : 'info'](fields, `connection to peer ${change}`);
  }
}

function addTraffic(a: Traffic, b: Traffic): Traffic {
  return {
    bytesIn: a.bytesIn + b.bytesIn,
    bytesOut: a.bytesOut + b.bytesOut,
    framesIn: a.framesIn + b.framesIn,
    framesOut: a.framesOut + b.framesOut,
  };
}

function isRefusal(cause: Error | null): boolean {
  return cause instanceof RaftkvError && cause.code === 'PEER_REFUSED';
}

/** Closes a released socket. Resolves when both sides have closed it or after `stopMsMax`. */
function closeGracefully(
  connection: PeerSocket,
  reason: Refusal | null,
  { clock, limits }: Pick<PeerSocketContext, 'clock' | 'limits'>,
): Promise<void> {
  return new Promise((resolve) => {
    const cancel = clock.after(limits.stopMsMax, () => connection.close(null));
    connection.setOwner({
      onUp() {},
      onData() {},
      onClosed() {
        cancel();
        resolve();
      },
    });
    connection.closeGracefully(reason);
  });
}

import { hostAndPort } from '../base/addresses.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Logger, RateLimitedLog } from '../base/logger.ts';
import { isPeersFault, PeerSocket, type PeerSocketContext, type PeerSocketOwner, type Traffic } from './connection.ts';
import type { Channel, Refusal, RefusalCode } from './handshake.ts';
import { type ConnectionProblem, NO_PROBLEM, type PeerAddress } from './types.ts';

/** Counters of one link, summed over all its connections. */
export interface ConnectionStats extends Traffic {
  readonly up: boolean;
  /** The number of frames that `send` dropped, because the link was down or its buffer was full. */
  readonly drops: number;
  /** How often the link came up again after the first time. */
  readonly reconnects: number;
  /** How often one of the ends refused the link. */
  readonly refusals: number;
  /** How often the link was closed because the peer sent a frame or a message that is invalid. */
  readonly invalidFrames: number;
  readonly bufferedBytes: number;
}

export interface PeerConnectionContext extends PeerSocketContext {
  readonly random: () => number;
  readonly logger: Logger;
  readonly rateLimitedLog: RateLimitedLog;
  /** Reports released links at once, because a link is about to come up. It may release that link, too. */
  readonly beforeUp: () => void;
}

export interface PeerConnectionOwner {
  /** The address at which the peer is dialed next. */
  address(): PeerAddress;
  /** A dial has failed, before or in the handshake. */
  onDialFailed(): void;
  onUp(connection: PeerSocket): void;
  onLost(): void;
  onFrame(frame: Buffer): void;
  /** The peer refused this node. The link continues to dial. */
  onRefused(refusal: Refusal): void;
}

/**
 * The number of failed dials in a row from which on a warning is logged. They take up to a second; a peer that starts
 * at the same time may be unreachable for that long.
 */
const DIAL_FAILURES_BEFORE_WARNING = 8;
/** The limit of the exponent of the wait, so that the power stays finite. The wait is at `redialMsMax` long before. */
const BACKOFF_EXPONENT_MAX = 16;

const NO_TRAFFIC: Traffic = { bytesIn: 0, bytesOut: 0, framesIn: 0, framesOut: 0 };

/**
 * One link to a peer. If this node has the higher id, it dials the peer again and again; otherwise it waits for a
 * connection of the peer. Reports when the link comes up and when it is lost.
 */
export class PeerConnection {
  readonly #peerId: number;
  readonly #channel: Channel;
  readonly #owner: PeerConnectionOwner;
  readonly #context: PeerConnectionContext;
  readonly #socketOwner: PeerSocketOwner;
  /**
   * Whether this node dials the peer. The node with the higher id does, so that a pair never makes two links at once.
   */
  readonly #isDialer: boolean;
  readonly #counters = { drops: 0, refusals: 0, invalidFrames: 0, links: 0 };
  /** Of all connections that have ended. */
  #traffic: Traffic = NO_TRAFFIC;
  #incarnation = 0;
  /** `NO_PROBLEM` while the link is up. */
  #problem = NO_PROBLEM;

  /** The connection that is up, and the one that is being dialed. At most one of them is not null. */
  #current: PeerSocket | null = null;
  #dialing: PeerSocket | null = null;
  #cancelRedial: (() => void) | null = null;
  /** Whether the link is made again when it is lost. */
  #shouldReconnect = false;

  #upSinceMs = 0;
  /** Whether the present link was made before both ends belonged to a cluster. It is made again then. */
  #isProvisional = false;
  /** The number of links in a row that were shorter than `soundLinkMs`. */
  #shortLivedConnections = 0;
  /** The same, with the failed dials since the last link. */
  #failures = 0;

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
    return this.#current !== null;
  }

  /** See `Transport.problemOf`. */
  get problem(): ConnectionProblem {
    return this.#problem;
  }

  /** The peer's incarnation when the link came up last; 0 before the first time. */
  get incarnation(): number {
    return this.#incarnation;
  }

  /** See `Connection.objection`. */
  get currentRefusal(): Refusal | null {
    return this.#current?.currentRefusal ?? null;
  }

  /** See `LocalIdentity`. */
  isIdInUse(incarnation: number): boolean {
    return this.isUp && incarnation !== this.#incarnation;
  }

  /** Makes the link, and makes it again whenever it is lost, until `drop` or `release`. */
  open(): void {
    this.#shouldReconnect = true;
    this.#failures = 0;
    if (this.#current !== null || this.#dialing !== null) return;
    if (this.#isDialer) this.#dial();
    else this.#scheduleRedial(false);
  }

  /** Makes an accepted connection the link, after its handshake. It replaces the present connection. */
  adopt(connection: PeerSocket): void {
    connection.setOwner(this.#socketOwner);
    // This reports the loss of the link before it is reported up again.
    this.#current?.close(new Error('replaced by a newer connection of the peer'));
    this.#context.beforeUp();
    // These reports may have made the owner release the peer.
    if (this.#shouldReconnect) this.#activate(connection);
    else connection.close(null);
  }

  /**
   * The peer has asked for the link, and this node refused it. If both refuse, the answer of the peer is told, and not
   * both in turn.
   */
  refused(cause: Error): void {
    if (!this.isUp && !this.#problem.refused) this.#problem = { refused: true, problem: cause.message };
  }

  send(parts: readonly Buffer[]): boolean {
    if (this.#current?.send(parts)) return true;
    this.#counters.drops += 1;
    return false;
  }

  /** Closes the present connection and makes the link again, if it is wanted. */
  reconnect(cause: Error): void {
    this.#abandonDial();
    if (this.#current !== null) this.#current.close(cause);
    else if (this.#shouldReconnect) this.open();
  }

  /** Closes the link at once, and reports its loss if it was up. It stays down until `open`. */
  drop(cause: Error): void {
    this.#shouldReconnect = false;
    this.#abandonDial();
    this.#current?.close(cause);
  }

  /**
   * Closes the link without reporting its loss, after the sent frames and `reason` were written or `stopMsMax` has
   * passed. Resolves when the connection is closed. The link can be opened again before that.
   */
  release(reason: Refusal | null): Promise<void> {
    this.#shouldReconnect = false;
    this.#abandonDial();
    const last = this.#current;
    this.#current = null;
    if (last === null) return Promise.resolve();
    this.#traffic = addTraffic(this.#traffic, last.traffic);
    return closeGracefully(last, reason, this.#context);
  }

  stats(): ConnectionStats {
    const { links, ...counters } = this.#counters;
    const current = this.#current;
    return {
      up: current !== null,
      ...addTraffic(this.#traffic, current?.traffic ?? NO_TRAFFIC),
      ...counters,
      reconnects: Math.max(0, links - 1),
      bufferedBytes: current?.bufferedBytes ?? 0,
    };
  }

  readonly #dial = (): void => {
    this.#cancelRedial = null;
    const dialed = { id: this.#peerId, channel: this.#channel };
    const socket = this.#context.sockets.dial(this.#owner.address(), () => connection.opened());
    const connection = new PeerSocket(socket, dialed, this.#socketOwner, this.#context);
    this.#dialing = connection;
  };

  #scheduleRedial(refused: boolean): void {
    const { limits } = this.#context;
    const doubled = limits.redialMsMin * 2 ** Math.min(this.#failures, BACKOFF_EXPONENT_MAX);
    const longest = refused ? limits.refusedRedialMs : Math.min(limits.redialMsMax, doubled);
    this.#failures += 1;
    if (this.#isDialer) this.#redialAfter(longest);
    // A node that waits to be dialed sends a probe. If the node was removed, the refusal says so.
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
    const abandoned = this.#dialing;
    this.#dialing = null;
    abandoned?.close(null);
  }

  #handleDialSuccess(connection: PeerSocket): void {
    this.#context.beforeUp();
    if (connection !== this.#dialing) return;
    this.#dialing = null;
    this.#activate(connection);
  }

  #activate(connection: PeerSocket): void {
    this.#abandonDial();
    const { clock, local } = this.#context;
    this.#current = connection;
    this.#problem = NO_PROBLEM;
    this.#upSinceMs = clock.monotonicMs();
    // Dials fail until a peer listens. That says nothing about the
    // link, which the peer may soon close to join a new cluster.
    this.#failures = this.#shortLivedConnections;
    this.#counters.links += 1;
    const { incarnation } = connection;
    const peer = this.#peerId;
    this.#isProvisional = local.clusterId === '' || connection.peerClusterId === '';
    this.#logChange({ peer, incarnation }, 'is up');
    this.#incarnation = incarnation;
    this.#owner.onUp(connection);
  }

  #handleClose(connection: PeerSocket, cause: Error | null): void {
    this.#traffic = addTraffic(this.#traffic, connection.traffic);
    const wasCurrent = connection === this.#current;
    if (!wasCurrent && connection !== this.#dialing) return;
    this.#current = null;
    this.#dialing = null;
    const { clock, limits } = this.#context;
    if (wasCurrent) {
      const wasShort = clock.monotonicMs() - this.#upSinceMs < limits.stableConnectionMs;
      this.#shortLivedConnections = wasShort ? this.#shortLivedConnections + 1 : 0;
      if (!wasShort) this.#failures = 0;
    }
    this.#report(cause, wasCurrent, connection.remoteRefusal?.code ?? null);
    if (!wasCurrent) this.#owner.onDialFailed();
    if (this.#shouldReconnect) this.#scheduleRedial(isRefusal(cause));
    if (wasCurrent) this.#owner.onLost();
    if (connection.remoteRefusal !== null) this.#owner.onRefused(connection.remoteRefusal);
  }

  #report(cause: Error | null, wasCurrent: boolean, remoteRefusalCode: RefusalCode | null): void {
    const { rateLimitedLog } = this.#context;
    const address = this.#owner.address();
    const fields = { peer: this.#peerId, host: address.host, port: address.port };
    if (isRefusal(cause)) this.#counters.refusals += 1;
    if (isPeersFault(cause)) this.#counters.invalidFrames += 1;
    // That it dialed in the wrong direction tells a probe only that the peer is there.
    const isInformative = !wasCurrent && cause !== null && remoteRefusalCode !== 'wrongDirection';
    if (isInformative) this.#problem = { refused: isRefusal(cause), problem: cause.message };
    // A member refuses a probe because of its direction. That is expected, and so is a probe that fails.
    const wasProbe = !this.#isDialer && !wasCurrent && (!isRefusal(cause) || remoteRefusalCode === 'wrongDirection');
    if (wasProbe) return;
    if (cause instanceof RaftkvError) rateLimitedLog.warn(`peer ${this.#peerId} ${cause.code}`, cause, fields);
    if (wasCurrent) {
      this.#logChange({ ...fields, why: cause?.message ?? 'closed by the peer' }, 'is lost');
      return;
    }
    if (cause instanceof RaftkvError || this.#failures < DIAL_FAILURES_BEFORE_WARNING) return;
    rateLimitedLog.warn(`peer ${this.#peerId} unreachable`, unreachableError(address, cause), fields);
  }

  /**
   * The main link tells whether the peer is there. The first start of a cluster of three would log 30 other changes.
   */
  #logChange(fields: object, change: string): void {
    const { logger } = this.#context;
    if (this.#channel === 'bulk') logger.debug(fields, `bulk link to peer ${change}`);
    else logger[this.#isProvisional ? 'debug' : 'info'](fields, `link to peer ${change}`);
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

/** Closes a connection that is no link any more. Resolves when both ends have closed it or `stopMsMax` has passed. */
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

function unreachableError(peer: PeerAddress, cause: Error | null): RaftkvError {
  const detail = cause?.message ?? 'the peer closed the connection during the handshake';
  return new RaftkvError(
    'PEER_UNREACHABLE',
    `node ${peer.id} cannot be reached at ${hostAndPort(peer.host, peer.port)}: ${detail}`,
    'Start that node, or check its host and peerPort and the firewall between the two.',
  );
}

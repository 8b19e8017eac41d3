// The lifecycle of a single TCP or TLS socket to a peer. The long-lived connection that survives reconnects is in
// `peer-connection.ts`.

import type { Socket } from 'node:net';
import type { Clock } from '../base/clock.ts';
import { type ErrorCode, RaftkvError } from '../base/errors.ts';
import { FRAME_BYTES_MAX, FrameDecoder, type FrameType } from './frame.ts';
import {
  type Channel,
  checkHello,
  type DialTarget,
  decodeHello,
  decodeRefusal,
  describeRefusal,
  encodeHello,
  encodeRefusal,
  HANDSHAKE_PAYLOAD_BYTES_MAX,
  type Hello,
  type LocalIdentity,
  type Refusal,
  refusalError,
} from './handshake.ts';
import { Outbox } from './outbox.ts';
import type { Sockets } from './sockets.ts';
import type { TransportEvents, TransportLimits } from './types.ts';

/**
 * The state of a peer socket:
 *
 * - `opening`: the outgoing socket is still connecting.
 * - `greeting`: waiting for the remote hello.
 * - `confirming`: the listener has accepted the dialer's hello and is waiting for the dialer to accept its own.
 * - `parting`: flushing queued frames before closing. Nothing new is sent, and input is ignored.
 */
type PeerSocketState = 'opening' | 'greeting' | 'confirming' | 'up' | 'parting' | 'closed';

export interface PeerSocketOwner {
  onUp(connection: PeerSocket): void;
  onData(connection: PeerSocket, frame: Buffer): void;
  /** Called once when the socket closes, in any state. `cause` is null after a clean close by either side. */
  onClosed(connection: PeerSocket, cause: Error | null): void;
}

export interface PeerSocketContext {
  readonly local: LocalIdentity;
  readonly clock: Clock;
  readonly limits: TransportLimits;
  readonly sockets: Sockets;
  readonly events: Pick<TransportEvents, 'onUnknownPeer' | 'onForeignPeer'>;
}

/** Byte and frame counters, including handshakes and keep-alives. */
export interface Traffic {
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly framesIn: number;
  readonly framesOut: number;
}

/** One socket to a peer: handles the handshake, framing, keep-alives and closing. */
export class PeerSocket {
  readonly #socket: Socket;
  readonly #context: PeerSocketContext;
  /** The peer and channel that were dialed, or null for an incoming socket. */
  readonly #dialTarget: DialTarget | null;
  readonly #outbox: Outbox;
  readonly #decoder: FrameDecoder;
  #owner: PeerSocketOwner;
  #state: PeerSocketState;

  #peerId: number;
  #channel: Channel;
  /** The remote hello, once it has been accepted. */
  #remoteHello: Hello | null = null;
  #remoteRefusal: Refusal | null = null;
  #localRefusal: Refusal | null = null;
  #closeError: Error | null = null;

  #framesIn = 0;
  #framesInAtLastKeepAlive = 0; // The value of `#framesIn` at the last keep-alive check.
  #bytesIn = 0;

  /** Whether any data has arrived since the last keep-alive check, and how many consecutive checks have found none. */
  #hasReceivedData = false;
  #idleKeepAliveChecks = 0;
  /**
   * Whether frames have been sent since the last keep-alive check. An unused snapshot connection is checked less often.
   */
  #hasSentSinceKeepAlive = false;
  /** Cancels the active timer: the connect timeout, the handshake timeout or the next keep-alive check. */
  #cancelTimer: () => void;

  /** @param dialed the dial target, or null for an incoming socket */
  constructor(socket: Socket, dialed: DialTarget | null, owner: PeerSocketOwner, context: PeerSocketContext) {
    const { limits } = context;
    this.#socket = socket;
    this.#context = context;
    this.#dialTarget = dialed;
    this.#owner = owner;
    this.#state = dialed === null ? 'greeting' : 'opening';
    this.#peerId = dialed?.id ?? 0;
    this.#channel = dialed?.channel ?? 'main';
    this.#outbox = new Outbox(socket, limits.sendBufferBytesMax);
    this.#decoder = new FrameDecoder(HANDSHAKE_PAYLOAD_BYTES_MAX, (type, payload) => this.#onFrame(type, payload));
    this.#cancelTimer =
      dialed === null
        ? this.#closeAfter(limits.handshakeMsMax, 'no handshake')
        : this.#closeAfter(limits.connectMsMax, 'not connected');
    const end = (error: Error | null) => this.close(this.#closeError ?? error);
    socket.on('data', (chunk: Buffer) => this.#handleData(chunk));
    socket.on('end', () => end(null));
    socket.on('error', end);
    socket.on('close', () => end(null));
  }

  /**
   * The remote node's id: the dialed id or, for an incoming socket, the id in its hello. For an incoming socket it is 0
   * until the hello arrives, and stays 0 if the certificate does not match the id.
   */
  get peerId(): number {
    return this.#peerId;
  }

  /** The channel that this socket carries. An incoming socket reports `main` until its hello arrives. */
  get channel(): Channel {
    return this.#channel;
  }

  /**
   * The peer's reason for refusing this socket, if any. Recorded only for outgoing sockets: anyone can connect to this
   * node and send a refusal, so only a refusal from the peer's own address is trusted.
   */
  get remoteRefusal(): Refusal | null {
    return this.#remoteRefusal;
  }

  /** This node's reason for refusing the socket, if any. */
  get localRefusal(): Refusal | null {
    return this.#localRefusal;
  }

  get incarnation(): number {
    return this.#remoteHello?.incarnation ?? 0;
  }

  /** The cluster id in the peer's hello, or empty if the peer has none. */
  get peerClusterId(): string {
    return this.#remoteHello?.clusterId ?? '';
  }

  /**
   * Rechecks the peer's hello against the current membership, cluster id and level. Returns why it would now be
   * refused, or null.
   */
  get recheckedRefusal(): Refusal | null {
    return this.#remoteHello && checkHello(this.#remoteHello, this.#context.local, this.#dialTarget);
  }

  /** The newest protocol version that the peer supports, or 0 before its hello arrives. */
  get protocolMax(): number {
    return this.#remoteHello?.protocolMax ?? 0;
  }

  /** The traffic on this socket so far. */
  get traffic(): Traffic {
    const { bytesOut, framesOut } = this.#outbox;
    return { bytesIn: this.#bytesIn, bytesOut, framesIn: this.#framesIn, framesOut };
  }

  get bufferedBytes(): number {
    return this.#outbox.bufferedBytes;
  }

  /** Sends the hello. Must be called when an outgoing socket has connected. */
  onConnected(): void {
    if (this.#state !== 'opening' || this.#dialTarget === null) return;
    const { local, limits } = this.#context;
    this.#state = 'greeting';
    this.#cancelTimer();
    this.#cancelTimer = this.#closeAfter(limits.handshakeMsMax, 'no handshake');
    this.#outbox.send('hello', [encodeHello(local, this.#dialTarget.id, this.#channel)]);
    this.#outbox.flush();
  }

  /** Queues a data frame. Returns false and drops it if the socket is not up or its send buffer is full. */
  send(parts: readonly Buffer[]): boolean {
    if (this.#state !== 'up') return false;
    const wasIdle = this.#isIdle();
    this.#hasSentSinceKeepAlive = true;
    if (wasIdle) this.#scheduleKeepAlive();
    return this.#outbox.send('data', parts);
  }

  /** Transfers the socket to a new owner, which receives all later events. */
  setOwner(owner: PeerSocketOwner): void {
    this.#owner = owner;
  }

  /**
   * Closes the socket after flushing the queued frames, followed by a refusal if `reason` is not null. `onClosed` is
   * called as usual.
   */
  closeGracefully(reason: Refusal | null): void {
    if (reason !== null) this.#outbox.send('refuse', [encodeRefusal(reason)]);
    this.#flushAndClose(null);
  }

  /** Closes the socket immediately, discarding queued frames. */
  close(cause: Error | null): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#cancelTimer();
    this.#decoder.close();
    this.#socket.destroy();
    this.#owner.onClosed(this, cause);
  }

  #handleData(chunk: Buffer): void {
    this.#hasReceivedData = true;
    this.#bytesIn += chunk.length;
    try {
      this.#decoder.push(chunk);
    } catch (error) {
      if (!isPeerProtocolError(error)) throw error;
      this.close(error);
    }
  }

  #onFrame(type: FrameType, payload: Buffer): void {
    this.#framesIn += 1;
    switch (this.#state) {
      case 'up':
        this.#onFrameWhenUp(type, payload);
        break;
      case 'greeting':
        this.#onHello(type, payload);
        break;
      case 'confirming':
        this.#onConfirmation(type, payload);
        break;
      case 'opening':
      case 'parting':
      case 'closed':
        break;
    }
  }

  #onFrameWhenUp(type: FrameType, payload: Buffer): void {
    switch (type) {
      case 'data':
        this.#owner.onData(this, payload);
        break;
      case 'ping':
        this.#outbox.send('pong', []);
        break;
      case 'pong':
        break;
      case 'refuse':
        this.#handleRefusal(payload);
        break;
      case 'hello':
        throw unexpectedFrameError(type);
    }
  }

  #onHello(type: FrameType, payload: Buffer): void {
    if (type === 'refuse' && this.#dialTarget !== null) {
      this.#handleRefusal(payload);
      return;
    }
    if (type !== 'hello') throw unexpectedFrameError(type);
    const { local } = this.#context;
    const hello = decodeHello(payload);
    const localRefusal = checkHello(hello, local, this.#dialTarget) ?? this.#checkCertificate(hello.fromId);
    if (localRefusal !== null) {
      this.#refuse(localRefusal, hello.fromId, hello.clusterId);
      return;
    }
    this.#peerId = hello.fromId;
    this.#remoteHello = hello;
    this.#channel = hello.channel ?? this.#channel;
    if (this.#dialTarget !== null) {
      this.#establish('ping');
      return;
    }
    this.#outbox.send('hello', [encodeHello(local, this.#peerId, this.#channel)]);
    this.#state = 'confirming';
  }

  #refuse(localRefusal: Refusal, fromId: number, clusterId: string): void {
    this.#localRefusal = localRefusal;
    this.#outbox.send('refuse', [encodeRefusal(localRefusal)]);
    this.#flushAndClose(refusalError(localRefusal, 'us'));
    if (this.#checkCertificate(fromId) !== null) return;
    if (this.#dialTarget === null) this.#peerId = fromId;
    if (localRefusal.code === 'unknownPeer') this.#context.events.onUnknownPeer(fromId, clusterId);
    else if (localRefusal.code === 'history') this.#context.events.onForeignPeer(fromId, describeRefusal(localRefusal));
  }

  #handleRefusal(payload: Buffer): void {
    const refusal = decodeRefusal(payload);
    if (this.#dialTarget !== null) this.#remoteRefusal = refusal;
    this.close(refusalError(refusal, 'peer'));
  }

  #checkCertificate(claimedId: number): Refusal | null {
    if (this.#context.sockets.certifiesNode(this.#socket, claimedId)) return null;
    return { code: 'certificate', text: `the certificate of the peer does not name node ${claimedId}` };
  }

  #onConfirmation(type: FrameType, payload: Buffer): void {
    if (type === 'refuse') {
      this.#handleRefusal(payload);
      return;
    }
    if (type !== 'ping') throw unexpectedFrameError(type);
    const { recheckedRefusal } = this;
    if (recheckedRefusal === null) this.#establish('pong');
    else this.#refuse(recheckedRefusal, this.#peerId, this.#remoteHello?.clusterId ?? '');
  }

  #establish(confirmation: 'ping' | 'pong'): void {
    const { limits } = this.#context;
    this.#outbox.send(confirmation, []);
    this.#state = 'up';
    this.#decoder.payloadBytesMax = FRAME_BYTES_MAX;
    if (this.#channel === 'bulk') this.#outbox.bufferedBytesMax = limits.snapshotBufferBytesMax;
    this.#scheduleKeepAlive();
    this.#owner.onUp(this);
  }

  /** Whether this is a snapshot connection with no transfer in progress and no unanswered ping. */
  #isIdle(): boolean {
    return this.#channel === 'bulk' && !this.#hasSentSinceKeepAlive && this.#idleKeepAliveChecks === 0;
  }

  /**
   * Schedules the next keep-alive check. The timers of all sockets are aligned, so that they wake an idle node only
   * once.
   */
  #scheduleKeepAlive(): void {
    const { clock, limits } = this.#context;
    const intervalMs = this.#isIdle() ? limits.snapshotKeepAliveMs : limits.keepAliveMs;
    const waitMs = intervalMs - (clock.monotonicMs() % intervalMs);
    const isShort = waitMs < intervalMs / 2;
    this.#cancelTimer();
    this.#cancelTimer = clock.after(isShort ? waitMs + intervalMs : waitMs, this.#keepAlive);
  }

  readonly #keepAlive = (): void => {
    const { limits } = this.#context;
    this.#idleKeepAliveChecks = this.#hasReceivedData ? 0 : this.#idleKeepAliveChecks + 1;
    if (this.#idleKeepAliveChecks >= limits.silentKeepAlivesMax) {
      this.close(new Error(`no answer to ${this.#idleKeepAliveChecks - 1} pings`));
      return;
    }
    // Ping if no complete frame has arrived. While a large frame trickles in over a slow network, this is the sender's
    // only sign that we are alive.
    if (this.#framesIn === this.#framesInAtLastKeepAlive) this.#outbox.send('ping', []);
    this.#framesInAtLastKeepAlive = this.#framesIn;
    this.#hasReceivedData = false;
    this.#hasSentSinceKeepAlive = false;
    this.#scheduleKeepAlive();
  };

  /** Closes the socket after a timeout. Returns a function that cancels the timer. */
  #closeAfter(ms: number, what: string): () => void {
    return this.#context.clock.after(ms, () => this.close(this.#closeError ?? new Error(`${what} within ${ms} ms`)));
  }

  /** Closes the socket once all queued frames are written or the active timer expires. */
  #flushAndClose(cause: Error | null): void {
    if (this.#state === 'closed' || this.#state === 'parting') return;
    this.#state = 'parting';
    this.#closeError = cause;
    this.#decoder.close();
    this.#outbox.flush();
    // A refused peer may never close its side, so do not wait for it.
    if (cause === null) this.#socket.end();
    else this.#socket.end(() => this.close(cause));
  }
}

/**
 * Whether the error was caused by the peer sending invalid bytes or a format that only a newer release understands.
 * Such errors close the connection. Any other error is a bug and terminates the process.
 */
export function isPeerProtocolError(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && PEER_PROTOCOL_ERROR_CODES.includes(error.code);
}

const PEER_PROTOCOL_ERROR_CODES: readonly ErrorCode[] = ['FRAME_INVALID', 'MESSAGE_INVALID', 'FORMAT_UNSUPPORTED'];

function unexpectedFrameError(type: FrameType): RaftkvError {
  return new RaftkvError('FRAME_INVALID', `unexpected ${type} frame`);
}

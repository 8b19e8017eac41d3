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
 * The state of a connection. `opening`: the dialed socket is not open yet. `greeting`: waits for the hello of the other
 * end. `confirming`: has accepted the hello of the dialer and waits until the dialer has accepted the own one.
 * `parting`: sends nothing new, writes what was sent, and ignores what is received.
 */
type State = 'opening' | 'greeting' | 'confirming' | 'up' | 'parting' | 'closed';

export interface PeerSocketOwner {
  onUp(connection: PeerSocket): void;
  onData(connection: PeerSocket, frame: Buffer): void;
  /**
   * Called once, from any state. `why` is null if the other end closed the connection without an error, or `close` got
   * null.
   */
  onClosed(connection: PeerSocket, cause: Error | null): void;
}

export interface PeerSocketContext {
  readonly local: LocalIdentity;
  readonly clock: Clock;
  readonly limits: TransportLimits;
  readonly sockets: Sockets;
  readonly events: Pick<TransportEvents, 'onUnknownPeer' | 'onForeignPeer'>;
}

/** Includes handshakes and keep-alives. */
export interface Traffic {
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly framesIn: number;
  readonly framesOut: number;
}

/** One TCP connection to a peer: handshake, frames, keep-alive and end. */
export class PeerSocket {
  readonly #socket: Socket;
  readonly #context: PeerSocketContext;
  /** Null if the connection was accepted. */
  readonly #dialed: DialTarget | null;
  readonly #outbox: Outbox;
  readonly #decoder: FrameDecoder;
  #owner: PeerSocketOwner;
  #state: State;

  #peerId: number;
  #channel: Channel;
  /** What the other end has said of itself, once it is accepted. */
  #hello: Hello | null = null;
  #remoteRefusal: Refusal | null = null;
  #localRefusal: Refusal | null = null;
  #closeError: Error | null = null;

  #framesIn = 0;
  #framesInBefore = 0; // As of the last keep-alive.
  #bytesIn = 0;

  /** Whether anything was received since the last keep-alive, and after how many keep-alives in a row nothing was. */
  #hasReceivedData = false;
  #silentKeepAlives = 0;
  /** Whether frames were sent since the last keep-alive. A bulk link that is not in use has rare keep-alives. */
  #isInUse = false;
  /** Cancels the present timer: the time limit of opening or of the handshake, or the next keep-alive. */
  #cancelTimer: () => void;

  /** @param dialed null if the connection was accepted */
  constructor(socket: Socket, dialed: DialTarget | null, owner: PeerSocketOwner, context: PeerSocketContext) {
    const { limits } = context;
    this.#socket = socket;
    this.#context = context;
    this.#dialed = dialed;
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
   * The id of the other end: the dialed one or, if the connection was accepted, the one in the hello; 0 before the
   * hello, and if the certificate does not prove it.
   */
  get peerId(): number {
    return this.#peerId;
  }

  /** The channel of the connection. Unknown before the hello if the connection was accepted; it is then `main`. */
  get channel(): Channel {
    return this.#channel;
  }

  /**
   * Why the other end refused this connection, if it did and this end had dialed it. Anyone can connect here as a peer
   * and refuse; whether the peer itself does, its address tells.
   */
  get remoteRefusal(): Refusal | null {
    return this.#remoteRefusal;
  }

  /** Why this end refused the connection, if it did. */
  get localRefusal(): Refusal | null {
    return this.#localRefusal;
  }

  get incarnation(): number {
    return this.#hello?.incarnation ?? 0;
  }

  /** The cluster id in the peer's hello; empty if its directory has none. */
  get peerClusterId(): string {
    return this.#hello?.clusterId ?? '';
  }

  /** Why the hello of the other end would be refused by now: what it was checked against may have changed. */
  get currentRefusal(): Refusal | null {
    return this.#hello && checkHello(this.#hello, this.#context.local, this.#dialed);
  }

  /** The newest version that the peer speaks; 0 before its hello. */
  get newestSpoken(): number {
    return this.#hello?.newestSpoken ?? 0;
  }

  /** What came and went so far. */
  get traffic(): Traffic {
    const { bytesOut, framesOut } = this.#outbox;
    return { bytesIn: this.#bytesIn, bytesOut, framesIn: this.#framesIn, framesOut };
  }

  get bufferedBytes(): number {
    return this.#outbox.bufferedBytes;
  }

  /** Must be called when the socket of a dialed connection is open. Sends the hello. */
  opened(): void {
    if (this.#state !== 'opening' || this.#dialed === null) return;
    const { local, limits } = this.#context;
    this.#state = 'greeting';
    this.#cancelTimer();
    this.#cancelTimer = this.#closeAfter(limits.handshakeMsMax, 'no handshake');
    this.#outbox.send('hello', [encodeHello(local, this.#dialed.id, this.#channel)]);
    this.#outbox.flush();
  }

  /** Returns false and drops the frame if the connection is not up or its buffer is full. */
  send(parts: readonly Buffer[]): boolean {
    if (this.#state !== 'up') return false;
    const wasIdle = this.#isIdle();
    this.#isInUse = true;
    if (wasIdle) this.#scheduleKeepAlive();
    return this.#outbox.send('data', parts);
  }

  /** Gives the connection to another owner, which receives all later events. */
  setOwner(owner: PeerSocketOwner): void {
    this.#owner = owner;
  }

  /**
   * Closes the connection after the sent frames, and `reason` if it is not null, were written. `onClosed` is called
   * then, as after any other end.
   */
  closeGracefully(reason: Refusal | null): void {
    if (reason !== null) this.#outbox.send('refuse', [encodeRefusal(reason)]);
    this.#flushAndClose(null);
  }

  /** Closes at once. */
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
      if (!isPeersFault(error)) throw error;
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
    if (type === 'refuse' && this.#dialed !== null) {
      this.#handleRefusal(payload);
      return;
    }
    if (type !== 'hello') throw unexpectedFrameError(type);
    const { local } = this.#context;
    const hello = decodeHello(payload);
    const localRefusal = checkHello(hello, local, this.#dialed) ?? this.#checkCertificate(hello.fromId);
    if (localRefusal !== null) {
      this.#refuse(localRefusal, hello.fromId);
      return;
    }
    this.#peerId = hello.fromId;
    this.#hello = hello;
    this.#channel = hello.channel ?? this.#channel;
    if (this.#dialed !== null) {
      this.#establish('ping');
      return;
    }
    this.#outbox.send('hello', [encodeHello(local, this.#peerId, this.#channel)]);
    this.#state = 'confirming';
  }

  #refuse(localRefusal: Refusal, fromId: number): void {
    this.#localRefusal = localRefusal;
    this.#outbox.send('refuse', [encodeRefusal(localRefusal)]);
    this.#flushAndClose(refusalError(localRefusal, 'us'));
    if (this.#checkCertificate(fromId) !== null) return;
    if (this.#dialed === null) this.#peerId = fromId;
    if (localRefusal.code === 'unknownPeer') this.#context.events.onUnknownPeer(fromId);
    else if (localRefusal.code === 'history') this.#context.events.onForeignPeer(fromId, localRefusal.text);
  }

  #handleRefusal(payload: Buffer): void {
    const localRefusal = decodeRefusal(payload);
    if (this.#dialed !== null) this.#remoteRefusal = localRefusal;
    this.close(refusalError(localRefusal, 'peer'));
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
    const { currentRefusal } = this;
    if (currentRefusal === null) this.#establish('pong');
    else this.#refuse(currentRefusal, this.#peerId);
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

  /** Whether nothing waits for this link: no snapshot is being transferred, and no ping is unanswered. */
  #isIdle(): boolean {
    return this.#channel === 'bulk' && !this.#isInUse && this.#silentKeepAlives === 0;
  }

  /** The timers of all links go off at the same moments, so that they wake an idle node only once. */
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
    this.#silentKeepAlives = this.#hasReceivedData ? 0 : this.#silentKeepAlives + 1;
    if (this.#silentKeepAlives >= limits.silentKeepAlivesMax) {
      this.close(new Error(`no answer to ${this.#silentKeepAlives - 1} pings`));
      return;
    }
    // While a long frame arrives on a slow line, there is no other sign of life for the end that sends it.
    if (this.#framesIn === this.#framesInBefore) this.#outbox.send('ping', []);
    this.#framesInBefore = this.#framesIn;
    this.#hasReceivedData = false;
    this.#isInUse = false;
    this.#scheduleKeepAlive();
  };

  /** Returns a function that cancels this. */
  #closeAfter(ms: number, what: string): () => void {
    return this.#context.clock.after(ms, () => this.close(this.#closeError ?? new Error(`${what} within ${ms} ms`)));
  }

  /** Closes the connection when everything queued was written, or when the present timer expires. */
  #flushAndClose(cause: Error | null): void {
    if (this.#state === 'closed' || this.#state === 'parting') return;
    this.#state = 'parting';
    this.#closeError = cause;
    this.#decoder.close();
    this.#outbox.flush();
    // A refused peer may never close its end, so this end doesn't wait for it.
    if (cause === null) this.#socket.end();
    else this.#socket.end(() => this.close(cause));
  }
}

/**
 * Whether the peer sent what this program can't take: invalid bytes, or what only a newer one understands. That closes
 * its connection. Any other error is a bug and ends the process.
 */
export function isPeersFault(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && PEER_PROTOCOL_ERROR_CODES.includes(error.code);
}

const PEER_PROTOCOL_ERROR_CODES: readonly ErrorCode[] = ['FRAME_INVALID', 'MESSAGE_INVALID', 'FORMAT_UNSUPPORTED'];

function unexpectedFrameError(type: FrameType): RaftkvError {
  return new RaftkvError('FRAME_INVALID', `unexpected ${type} frame`);
}

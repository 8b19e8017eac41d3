import { type Server, Socket, type SocketConstructorOpts, type TcpSocketConnectOpts } from 'node:net';
import { copyBytes } from '../bytes.ts';

/**
 * Calls `take` with each chunk that the socket receives, in order, as a listener of its event 'data' would be. Pausing
 * the socket works as usual.
 *
 * Node.js hands each chunk to `push()` of the socket's stream, which would schedule a check for more input each time.
 * While chunks are taken at once, there is nothing to check, so they bypass the stream (docs/why/speed.md, "Chunks
 * bypass the streams of Node.js"). If a future Node.js doesn't call `push()`, the event still brings each chunk.
 */
export function receive(socket: Socket, take: (chunk: Buffer) => void): void {
  socket.on('data', take);
  const push = socket.push;
  socket.push = (chunk: Buffer | null) => {
    // The end of the input, and what comes during or right after a pause, has to go through the stream's buffer.
    if (chunk === null || socket.isPaused() || socket.readableLength > 0) return push.call(socket, chunk);
    take(chunk);
    return true;
  };
}

/** At most so much is read at once: room for a value of 64 KiB and what comes with it, which then is one chunk. */
const LANDING_BYTES = 128 * 1024;
/** Chunks up to half of this length share memory. */
const SLAB_BYTES = 8 * 1024;
/** From this length on, the rest of a message is worth being read to its place. A read may have to be for it alone. */
export const ROOM_BYTES_MIN = 64 * 1024;
/** At most so much is read there at once: some 50 µs of work. */
const ROOM_BYTES_MAX = 256 * 1024;

/** Where the messages of a socket are put together. */
export interface Assembly {
  /**
   * The free memory behind the first part of a long message, if that is known. What comes next is read to it, and taken
   * as a part of it. Asked after each chunk. The memory must not be used otherwise until the next one.
   */
  room(): Buffer | null;
  /** Chunks last for long, so none shares its memory with others. */
  readonly keepsChunks: boolean;
}

/** All direct sockets read into this memory, each until its chunk was copied. */
const landing = Buffer.allocUnsafeSlow(LANDING_BYTES);
/**
 * The copies are here, from the start to `slabEnd`. The pool of `Buffer.allocUnsafe` has copies that are kept for long,
 * such as unfinished requests. If they were mixed with chunks, each could keep a whole slab.
 */
let slab = Buffer.alloc(0);
let slabEnd = 0;

/** What a direct socket reads with: the option `onread` of Node.js. */
class Reader {
  assembly: Assembly | null = null;
  take: (chunk: Buffer) => void = () => {};
  /** Null until somebody receives. */
  end: ((error: Error | null) => void) | null = null;
  #target: Buffer = landing;

  /** Asked before each chunk. */
  readonly buffer = (): Buffer => {
    this.#target = this.assembly?.room()?.subarray(0, ROOM_BYTES_MAX) ?? landing;
    return this.#target;
  };

  readonly callback = (length: number): boolean => {
    const target = this.#target;
    const keepsChunks = this.assembly?.keepsChunks ?? false;
    this.take(target === landing ? copyOfLanding(length, keepsChunks) : target.subarray(0, length));
    return true;
  };
}

/**
 * A socket that reads past its stream. Node.js allocates 64 KiB for each chunk and gives back what the chunk does not
 * fill. Here all sockets share one buffer, and each chunk is copied; or a long message is read to its place, without
 * any copy.
 */
class DirectSocket extends Socket {
  readonly reader: Reader;
  /** Null once the socket is closed. */
  declare readonly _handle: { readonly fd?: number } | null;
  /** That of the handle, once it was asked for: each look at it is a call into native code. */
  descriptor: number | null = null;
  /** Counts its connections, and is told by this one when it is closed. */
  declare _server: Server | null;

  /** @param handle that of an accepted connection; null: to connect */
  constructor(handle: object | null) {
    const reader = new Reader();
    // `Socket` copies these options, and would add those that are missing here. V8 then makes new hidden classes for
    // each socket, which takes longer than the rest of the constructor.
    super({
      handle,
      onread: reader,
      allowHalfOpen: true,
      emitClose: false,
      autoDestroy: true,
      decodeStrings: false,
    } as SocketConstructorOpts);
    this.reader = reader;
  }

  /** Null: the other side has ended. Chunks come here only if Node.js does not know `onread`. */
  override push(chunk: Buffer | null): boolean {
    if (chunk === null) this.reader.end?.(null);
    else this.reader.take(chunk);
    return chunk !== null;
  }

  override destroy(error?: NodeJS.ErrnoException): this {
    // `Socket` itself may find that nothing can be read, before there is a reader.
    const end = (this.reader as Reader | undefined)?.end;
    if (!end || error?.syscall !== 'read') return super.destroy(error);
    end(error);
    return this;
  }
}

/**
 * The file descriptor to which the next bytes of the socket may be written. Null if it has none (with TLS, or on
 * Windows), is not open, or has earlier bytes in its stream.
 */
export function descriptorOf(socket: Socket): number | null {
  if (!(socket instanceof DirectSocket) || socket._handle === null) return null;
  if (socket.connecting || !socket.writable || socket.writableLength > 0) return null;
  socket.descriptor ??= socket._handle.fd ?? -1;
  return socket.descriptor < 0 ? null : socket.descriptor;
}

/** What Node.js does not document of a server. */
interface InnerServer {
  /** `onconnection` is called for each connection, or with the number of an error. */
  readonly _handle?: { onconnection?: (error: number, handle: object) => void } | null;
  _connections: number;
}

/**
 * Has a server that listens make direct sockets. Node.js has no way to ask for them, so this takes the place of the
 * function that makes the sockets, and options such as `noDelay` are to be set on each socket. If a future Node.js has
 * no such function, or its sockets don't take a handle, nothing changes.
 */
export function acceptDirectly(server: Server): void {
  const inner = server as unknown as InnerServer;
  const listening = inner._handle;
  const accept = listening?.onconnection;
  if (!listening || accept === undefined) return;
  listening.onconnection = (error, handle) => {
    const socket = error === 0 ? new DirectSocket(handle) : null;
    if (socket === null || socket._handle !== handle) {
      accept.call(listening, error, handle);
      return;
    }
    socket._server = server;
    inner._connections++;
    server.emit('connection', socket);
  };
}

/** Like `connect` of Node.js, with a direct socket. */
export function connectDirectly(options: TcpSocketConnectOpts, onOpen: () => void): Socket {
  return new DirectSocket(null).connect(options, onOpen);
}

/**
 * Like `receive`, and faster if the socket is a direct one.
 *
 * Calls `end` when nothing more comes: the other side has ended or, if there is an error, the connection. That bypasses
 * the stream, too, where it can: the events of the stream would cost more than all else that is done at once for a
 * connection that ends. The socket is still to be closed.
 */
export function receiveDirectly(
  socket: Socket,
  assembly: Assembly,
  take: (chunk: Buffer) => void,
  end: (error: Error | null) => void,
): void {
  if (socket instanceof DirectSocket) {
    const { reader } = socket;
    reader.assembly = assembly;
    reader.take = take;
    reader.end = end;
    return;
  }
  receive(socket, take);
  socket.on('end', () => end(null));
}

function copyOfLanding(length: number, isKept: boolean): Buffer {
  const copy = isKept || length > SLAB_BYTES / 2 ? Buffer.allocUnsafeSlow(length) : takeSlab(length);
  copyBytes(landing, 0, length, copy, 0);
  return copy;
}

/** Whether `chunk` was read to its place in `memory`, at `at`. Chunks that share memory may just stand side by side. */
export function isInPlace(chunk: Buffer, memory: Buffer, at: number): boolean {
  if (chunk.byteOffset !== memory.byteOffset + at || at + chunk.length > memory.length) return false;
  return chunk.buffer === memory.buffer;
}

function takeSlab(length: number): Buffer {
  if (slab.length - slabEnd < length) {
    slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    slabEnd = 0;
  }
  slabEnd += length;
  return slab.subarray(slabEnd - length, slabEnd);
}

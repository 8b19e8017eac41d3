import type { KeySelection } from '../../kv/items/mirror-cursor.ts';
import type { ReplyContext } from '../requests/protocol.ts';

export interface StreamSink {
  /** Flushes a full buffer. Returns false if the writer must stop; the connection is then served again later. */
  ensureCapacity(): boolean;
}

/** Returns why the user may not read these keys, or null if they may. A null selection stands for all keys. */
export type DenialCheck = (selection: KeySelection | null) => { readonly message: string } | null;

export type StreamContext = Pick<ReplyContext, 'output' | 'continueOrYield'>;

/**
 * Messages that the node pushes to a client: the log lines of `watch`, or the changes of `follow`. A connection has at
 * most one stream. It pulls messages only while the client keeps up, so a stream never needs an unbounded queue.
 */
export interface Stream {
  /** Whether the connection still reads requests. */
  readonly allowsRequests: boolean;
  /** Whether a message is partly written, so that no reply may be inserted. */
  readonly isMidMessage: boolean;
  /** Whether the connection must stay open for more messages, even though its input has stopped. */
  readonly owesOutput: boolean;
  /** Called when the reply to the opening request is written. The stream sends nothing before that. */
  start(): void;
  /** Writes the next message or the rest of it. Returns true if a message was completed and more may be ready. */
  sendNext(sink: StreamSink, context: StreamContext): boolean;
  /** Asks the stream to report its position even if nothing has changed. `id` selects a shared subscription. */
  sync(id: number | null): void;
  /** Applies new grants. Returns false if the connection must be closed. */
  reauthorize(denialOf: DenialCheck): boolean;
  /** Asks the stream to end once it has sent everything up to now. */
  finish(): void;
  /** Releases the stream after its connection has closed. */
  close(): void;
  /** The memory that `close` would free, as far as it counts against the port's limit. */
  heldBytes(): number;
}

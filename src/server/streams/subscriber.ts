import type { MirrorCursor } from '../../kv/items/mirror-cursor.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import { bytesSharedWithStore, type PageChunk, type PageFormat, totalChunkBytes } from '../requests/page.ts';
import type { StreamContext, StreamSink } from './stream.ts';

/** One update of a subscription. Subscribers at the same position share it. */
export class EncodedUpdate {
  readonly parts: readonly PageChunk[];
  readonly textBytes: number;
  /** The size of the values that the store also references, until they are overwritten. */
  readonly valueBytes: number;
  /** The number of subscribers that have not sent it yet, plus one while it is cached. */
  referenceCount = 0;

  constructor(parts: readonly PageChunk[]) {
    this.parts = parts;
    this.textBytes = totalChunkBytes(parts.filter(({ key }) => key === ''));
    this.valueBytes = totalChunkBytes(parts) - this.textBytes;
  }

  /** The memory that only this update holds at the moment. */
  heldBytes(replica: Replica): number {
    return this.textBytes + this.valueBytes - bytesSharedWithStore(this.parts, replica);
  }
}

/** The subscribers to the same key or prefix. */
export interface SubscriberGroup {
  size: number;
  /** Those to notify of the next change. The others have not reacted to an earlier one, and cost nothing until then. */
  readonly listeners: Set<Subscriber>;
  /** The offset after the last change to one of their items. */
  lastChangeEndOffset: ChangeOffset;
}

/** A connection with many subscribers. It is told which of them to serve before it is woken. */
export interface SharedConnection {
  readonly wake: () => void;
  onChanged(subscriber: Subscriber): void;
  onHeartbeat(): void;
}

/** Produces the updates of all subscribers. */
interface UpdateSource {
  /** Returns null if there is nothing to send. The subscriber is woken when there is. */
  next(subscriber: Subscriber): EncodedUpdate | null;
  /** Called when the update has been sent or is no longer needed. */
  release(update: EncodedUpdate): void;
  remove(subscriber: Subscriber): void;
}

/**
 * A client that mirrors some items and receives their changes. Nothing is queued for a slow client: the next update is
 * built only when it has read the previous one, from the items as they are then.
 */
export class Subscriber {
  readonly mirrorCursor: MirrorCursor;
  readonly group: SubscriberGroup;
  readonly format: PageFormat;
  readonly wake: () => void;
  /** Null if the subscriber has a connection of its own. */
  sharedConnection: SharedConnection | null = null;
  /** Its id on the shared connection. */
  id = 0;
  /** The size of the last update if that was part of a copy of a prefix; otherwise 0. */
  lastCopiedBytes = 0;
  /** Whether the updates produced so far add up to a complete mirror as of some log entry. */
  isComplete = false;
  /** Whether the client must be sent its position, even if nothing has changed. */
  mustSendPosition = true;
  /** Whether the client must discard its mirror. */
  mustReset: boolean;
  /** Whether the next update has to wait until an entry is completely applied. */
  isWaiting = false;
  /** Whether everything up to the call of `finish` has been sent. */
  isFinished = false;
  readonly #source: UpdateSource;
  #currentUpdate: EncodedUpdate | null = null;
  #partsSent = 0;
  #isFinishing = false;

  constructor(
    source: UpdateSource,
    group: SubscriberGroup,
    mirrorCursor: MirrorCursor,
    format: PageFormat,
    mustReset: boolean,
    wake: () => void,
  ) {
    this.#source = source;
    this.group = group;
    this.mirrorCursor = mirrorCursor;
    this.format = format;
    this.mustReset = mustReset;
    this.wake = wake;
  }

  /** Whether an update is partly sent, so that nothing else may be written. */
  get isMidUpdate(): boolean {
    return this.#currentUpdate !== null;
  }

  /** Whether there is no further update, as far as the changes have been matched against the groups. */
  get isCaughtUp(): boolean {
    return (
      this.isComplete && !this.mustSendPosition && this.mirrorCursor.changeOffset >= this.group.lastChangeEndOffset
    );
  }

  /** The memory that removing this subscriber would free. */
  heldBytes(replica: Replica): number {
    return (
      this.mirrorCursor.pendingBytes +
      (this.#currentUpdate === null ? 0 : this.#currentUpdate.heldBytes(replica) / this.#currentUpdate.referenceCount)
    );
  }

  /** Ends the subscription once everything up to now has been sent. */
  finish(): void {
    this.#isFinishing = true;
  }

  /** Sends one update, or the rest of it. Returns false if it has to continue later, or if there is nothing to send. */
  sendUpdate(sink: StreamSink, context: StreamContext, header = ''): boolean {
    const { terminator } = this.format;
    // Nothing may follow a terminator.
    if (this.isFinished && terminator !== null) return false;
    const isSent = this.#sendParts(sink, context, header);
    if (this.isFinished && terminator !== null) context.output.bytes(terminator);
    return isSent;
  }

  #sendParts(sink: StreamSink, context: StreamContext, header: string): boolean {
    if (this.#currentUpdate === null) {
      // The initial mirror can be large, so it is time-sliced.
      if (!sink.ensureCapacity() || (!this.isComplete && !context.continueOrYield())) return false;
      const isCopying = !this.isComplete && !this.mirrorCursor.selection.isExact;
      this.#currentUpdate = this.#source.next(this);
      this.#partsSent = 0;
      if (this.#currentUpdate === null) {
        this.isFinished = this.#isFinishing && !this.isWaiting;
        return false;
      }
      const { parts, textBytes, valueBytes } = this.#currentUpdate;
      this.lastCopiedBytes = isCopying ? textBytes + valueBytes : 0;
      if (parts.length > 0) context.output.latin1(header);
    }
    const update = this.#currentUpdate;
    for (; this.#partsSent < update.parts.length; this.#partsSent++) {
      if (!sink.ensureCapacity()) return false;
      context.output.writeImmutableValue('', (update.parts[this.#partsSent] as PageChunk).bytes);
    }
    // A large part is sent in pieces, and the update must be held until that is done.
    if (!sink.ensureCapacity()) return false;
    this.#currentUpdate = null;
    this.#source.release(update);
    this.isFinished = this.#isFinishing && this.isComplete;
    return true;
  }

  /** Releases the subscriber after its connection has closed. */
  end(): void {
    if (this.#currentUpdate !== null) this.#source.release(this.#currentUpdate);
    this.#currentUpdate = null;
    this.#source.remove(this);
  }
}

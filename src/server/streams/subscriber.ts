import type { MirrorCursor } from '../../kv/items/mirror-cursor.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import { type PageFormat, type Part, partBytes, sharedBytes } from '../requests/page.ts';
import type { StreamContext, StreamSink } from './stream.ts';

/** One message of a subscription. Subscribers at the same position share it. */
export class Step {
  readonly parts: readonly Part[];
  readonly textBytes: number;
  /** The size of the values that the store also references, until they are overwritten. */
  readonly valueBytes: number;
  /** The number of subscribers that have not sent it yet, plus one while it is cached. */
  referenceCount = 0;

  constructor(parts: readonly Part[]) {
    this.parts = parts;
    this.textBytes = partBytes(parts.filter(({ key }) => key === ''));
    this.valueBytes = partBytes(parts) - this.textBytes;
  }

  /** The memory that only this step holds at the moment. */
  heldBytes(replica: Replica): number {
    return this.textBytes + this.valueBytes - sharedBytes(this.parts, replica);
  }
}

/** The subscribers to the same key or prefix. */
export interface Group {
  readonly subscribers: Set<Subscriber>;
  /** The offset after the last change to one of their items. */
  changedTo: ChangeOffset;
}

/** Produces the steps of all subscribers. */
interface Source {
  /** Returns null if there is nothing to send. The subscriber is woken when there is. */
  next(subscriber: Subscriber): Step | null;
  /** Called when the step has been sent or is no longer needed. */
  release(step: Step): void;
  remove(subscriber: Subscriber): void;
}

/**
 * A client that mirrors some items and receives their changes. Nothing is queued for a slow client: the next step is
 * built only when it has read the previous one, from the items as they are then.
 */
export class Subscriber {
  readonly copy: MirrorCursor;
  readonly group: Group;
  readonly format: PageFormat;
  readonly wake: () => void;
  /** Whether the steps produced so far add up to a complete mirror as of some log entry. */
  isComplete = false;
  /** Whether the client must be sent its position, even if nothing has changed. */
  owesPosition = true;
  /** Whether the client must discard its mirror. */
  mustReset: boolean;
  /** Whether the next step has to wait until an entry is completely applied. */
  isWaiting = false;
  /** Whether everything up to the call of `finish` has been sent. */
  isFinished = false;
  readonly #source: Source;
  #step: Step | null = null;
  #partsSent = 0;
  #isFinishing = false;

  constructor(
    source: Source,
    group: Group,
    copy: MirrorCursor,
    format: PageFormat,
    mustReset: boolean,
    wake: () => void,
  ) {
    this.#source = source;
    this.group = group;
    this.copy = copy;
    this.format = format;
    this.mustReset = mustReset;
    this.wake = wake;
  }

  /** Whether a step is partly sent, so that nothing else may be written. */
  get isMidStep(): boolean {
    return this.#step !== null;
  }

  /** The memory that removing this subscriber would free. */
  heldBytes(replica: Replica): number {
    return (
      this.copy.pendingBytes + (this.#step === null ? 0 : this.#step.heldBytes(replica) / this.#step.referenceCount)
    );
  }

  /** Ends the subscription once everything up to now has been sent. */
  finish(): void {
    this.#isFinishing = true;
  }

  /** Sends one step, or the rest of it. Returns false if it has to continue later, or if there is nothing to send. */
  sendStep(sink: StreamSink, context: StreamContext): boolean {
    const { terminator } = this.format;
    // Nothing may follow a terminator.
    if (this.isFinished && terminator !== null) return false;
    const isSent = this.#sendParts(sink, context);
    if (this.isFinished && terminator !== null) context.output.bytes(terminator);
    return isSent;
  }

  #sendParts(sink: StreamSink, context: StreamContext): boolean {
    if (this.#step === null) {
      // The initial mirror can be large, so it is time-sliced.
      if (!sink.hasCapacity() || (!this.isComplete && !context.mayContinue())) return false;
      this.#step = this.#source.next(this);
      this.#partsSent = 0;
      if (this.#step === null) {
        this.isFinished = this.#isFinishing && !this.isWaiting;
        return false;
      }
    }
    const step = this.#step;
    for (; this.#partsSent < step.parts.length; this.#partsSent++) {
      if (!sink.hasCapacity()) return false;
      context.output.lasting('', (step.parts[this.#partsSent] as Part).bytes);
    }
    // A large part is sent in pieces, and the step must be held until that is done.
    if (!sink.hasCapacity()) return false;
    this.#step = null;
    this.#source.release(step);
    this.isFinished = this.#isFinishing && this.isComplete;
    return true;
  }

  /** Releases the subscriber after its connection has closed. */
  end(): void {
    if (this.#step !== null) this.#source.release(this.#step);
    this.#step = null;
    this.#source.remove(this);
  }
}

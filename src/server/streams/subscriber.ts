import type { Copy } from '../../kv/items/copy.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import { sharedBytes, type PageFormat, type Part, partBytes } from '../requests/page.ts';
import type { StreamContext, StreamSink } from './stream.ts';

/** Lines that are sent as a whole. Subscribers who are equally far share them. */
export class Step {
  readonly parts: readonly Part[];
  readonly textBytes: number;
  /** Of values that the store has, too, until they are written again. */
  readonly valueBytes: number;
  /** How many have it before them. */
  referenceCount = 0;

  constructor(parts: readonly Part[]) {
    this.parts = parts;
    this.textBytes = partBytes(parts.filter(({ key }) => key === ''));
    this.valueBytes = partBytes(parts) - this.textBytes;
  }

  /** The memory that it takes now. */
  heldBytes(replica: Replica): number {
    return this.textBytes + this.valueBytes - sharedBytes(this.parts, replica);
  }
}

/** All who follow the same items. */
export interface Group {
  readonly subscribers: Set<Subscriber>;
  /** Behind the last change of one of these items. */
  changedTo: ChangeOffset;
}

/** Makes the steps of all subscribers. */
interface Source {
  /** Null while there is nothing to tell `subscriber`. It is woken when there is. */
  next(subscriber: Subscriber): Step | null;
  /** The lines were sent, or are not wanted any more. */
  release(step: Step): void;
  remove(subscriber: Subscriber): void;
}

/**
 * A client that has a copy of some items, and hears of each change of them. What it does not read in time is not kept
 * for it: the next step is made when it has read the last one, and has the items as they are then.
 */
export class Subscriber {
  readonly copy: Copy;
  readonly group: Group;
  readonly format: PageFormat;
  readonly wake: () => void;
  /** The client has, or will have when it has read all, a copy as of an entry. */
  isComplete = false;
  /** The client is to be told how far its copy is, though there may be no news. */
  owesPosition = true;
  /** The copy that the client has is void. */
  mustReset: boolean;
  /** Whether the next step is put off until an entry is applied. */
  isWaiting = false;
  /** After `finish`: the client has everything up to then. */
  isFinished = false;
  readonly #source: Source;
  #step: Step | null = null;
  #partsSent = 0;
  #isFinishing = false;

  constructor(source: Source, group: Group, copy: Copy, format: PageFormat, mustReset: boolean, wake: () => void) {
    this.#source = source;
    this.group = group;
    this.copy = copy;
    this.format = format;
    this.mustReset = mustReset;
    this.wake = wake;
  }

  /** A step was sent in part: nothing else may be written. */
  get isMidStep(): boolean {
    return this.#step !== null;
  }

  /** What the end of this subscriber would free. */
  heldBytes(replica: Replica): number {
    return this.copy.pendingBytes + (this.#step === null ? 0 : this.#step.heldBytes(replica) / this.#step.referenceCount);
  }

  /** The client gets everything up to now, and nothing more. */
  finish(): void {
    this.#isFinishing = true;
  }

  /** Sends one step, or the rest of it. Returns false if that has to go on later, or if there is no news. */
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
      // A client that has to get much takes turns with others.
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
    // A large part is sent in pieces, and is held until then.
    if (!sink.hasCapacity()) return false;
    this.#step = null;
    this.#source.release(step);
    this.isFinished = this.#isFinishing && this.isComplete;
    return true;
  }

  /** The connection is gone. */
  end(): void {
    if (this.#step !== null) this.#source.release(this.#step);
    this.#step = null;
    this.#source.remove(this);
  }
}

import type { Copy } from '../../kv/items/copy.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import { keptBytes, type PageFormat, type Part, partBytes } from '../requests/page.ts';
import type { StreamContext, StreamSink } from './stream.ts';

/** Lines that are sent as a whole. Followers who are equally far share them. */
export class Step {
  readonly parts: readonly Part[];
  readonly textBytes: number;
  /** Of values that the store has, too, until they are written again. */
  readonly valueBytes: number;
  /** How many have it before them. */
  holders = 0;

  constructor(parts: readonly Part[]) {
    this.parts = parts;
    this.textBytes = partBytes(parts.filter(({ key }) => key === ''));
    this.valueBytes = partBytes(parts) - this.textBytes;
  }

  /** The memory that it takes now. */
  heldBytes(replica: Replica): number {
    return this.textBytes + this.valueBytes - keptBytes(this.parts, replica);
  }
}

/** All who follow the same items. */
export interface Group {
  readonly followers: Set<Follower>;
  /** Behind the last change of one of these items. */
  changedTo: ChangeOffset;
}

/** Makes the steps of all followers. */
interface Source {
  /** Null while there is nothing to tell `follower`. It is woken when there is. */
  next(follower: Follower): Step | null;
  /** The lines were sent, or are not wanted any more. */
  release(step: Step): void;
  remove(follower: Follower): void;
}

/**
 * A client that has a copy of some items, and hears of each change of them. What it does not read in time is not kept
 * for it: the next step is made when it has read the last one, and has the items as they are then.
 */
export class Follower {
  readonly copy: Copy;
  readonly group: Group;
  readonly format: PageFormat;
  readonly wake: () => void;
  /** The client has, or will have when it has read all, a copy as of an entry. */
  isComplete = false;
  /** The client is to be told how far its copy is, though there may be no news. */
  owesEnd = true;
  /** The copy that the client has is void. */
  restarts: boolean;
  /** Whether the next step is put off until an entry is applied. */
  isWaiting = false;
  /** After `finish`: the client has everything up to then. */
  isOver = false;
  readonly #source: Source;
  #step: Step | null = null;
  #partsSent = 0;
  #isEnding = false;

  constructor(source: Source, group: Group, copy: Copy, format: PageFormat, restarts: boolean, wake: () => void) {
    this.#source = source;
    this.group = group;
    this.copy = copy;
    this.format = format;
    this.restarts = restarts;
    this.wake = wake;
  }

  /** A step was sent in part: nothing else may be written. */
  get isInStep(): boolean {
    return this.#step !== null;
  }

  /** What the end of this follower would free. */
  heldBytes(replica: Replica): number {
    return this.copy.pendingBytes + (this.#step === null ? 0 : this.#step.heldBytes(replica) / this.#step.holders);
  }

  /** The client gets everything up to now, and nothing more. */
  finish(): void {
    this.#isEnding = true;
  }

  /** Sends one step, or the rest of it. Returns false if that has to go on later, or if there is no news. */
  sendStep(sink: StreamSink, context: StreamContext): boolean {
    const { terminator } = this.format;
    // Nothing may follow a terminator.
    if (this.isOver && terminator !== null) return false;
    const isSent = this.#sendParts(sink, context);
    if (this.isOver && terminator !== null) context.output.bytes(terminator);
    return isSent;
  }

  #sendParts(sink: StreamSink, context: StreamContext): boolean {
    if (this.#step === null) {
      // A client that has to get much takes turns with others.
      if (!sink.hasRoom() || (!this.isComplete && !context.mayContinue())) return false;
      this.#step = this.#source.next(this);
      this.#partsSent = 0;
      if (this.#step === null) {
        this.isOver = this.#isEnding && !this.isWaiting;
        return false;
      }
    }
    const step = this.#step;
    for (; this.#partsSent < step.parts.length; this.#partsSent++) {
      if (!sink.hasRoom()) return false;
      context.output.lasting('', (step.parts[this.#partsSent] as Part).bytes);
    }
    // A large part is sent in pieces, and is held until then.
    if (!sink.hasRoom()) return false;
    this.#step = null;
    this.#source.release(step);
    this.isOver = this.#isEnding && this.isComplete;
    return true;
  }

  /** The connection is gone. */
  end(): void {
    if (this.#step !== null) this.#source.release(this.#step);
    this.#step = null;
    this.#source.remove(this);
  }
}

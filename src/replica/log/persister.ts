import { RaftkvError } from '../../base/errors.ts';
import { readEntry } from '../../raft/state/entry.ts';
import type { Effects, Entry, HardState, Message, ReadBack } from '../../raft/state/types.ts';
import type { LogBase } from '../../storage/wal/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable } from '../parts.ts';
import type { Sender } from '../peers/sender.ts';
import { encodeHardState } from './hard-state.ts';

interface PendingWrite {
  /** The term and index of the last entry of the write; both 0 if it had no entry. */
  readonly term: number;
  readonly index: number;
  readonly hardState: HardState | null;
  /** What may be sent once it is durable. */
  readonly messages: readonly Message[];
}

/**
 * Between the core's effects and the log file: writes what must be durable. Once it is, sends the messages that promise
 * it, and tells the core. The log completes writes in order, so a promise never overtakes what it rests on.
 */
export class Persister extends Component<ContextWithMutable<'wal'>> {
  readonly #sender: Pick<Sender, 'send'>;
  /** Written or waiting to be, oldest first. */
  readonly #pending: PendingWrite[] = [];

  constructor(parts: ContextWithMutable<'wal'>, loop: Loop, sender: Pick<Sender, 'send'>) {
    super(parts, loop);
    this.#sender = sender;
  }

  /** Takes over `hardState`, `append`, `install` and `sendAfterPersist` of one step. */
  persist({ install, hardState, append, sendAfterPersist }: Effects): void {
    // The snapshot that the log is reset to is durable.
    const reset = install?.resetLog === true ? install : null;
    if (reset === null && hardState === null && append.length === 0) this.#sendAfterPendingWrites(sendAfterPersist);
    else this.#write(reset, hardState, append, sendAfterPersist);
  }

  /**
   * Records a hard state by itself: before a planned stop, so that the next start knows what is committed. With
   * `reset`, the log begins there.
   */
  writeHardState(hardState: HardState, reset: LogBase | null = null): void {
    this.#write(reset, hardState, [], []);
  }

  #write(
    reset: LogBase | null,
    hardState: HardState | null,
    append: readonly Entry[],
    messages: readonly Message[],
  ): void {
    const last = append.at(-1);
    this.#pending.push({ term: last?.term ?? 0, index: last?.index ?? 0, hardState, messages });
    this.parts.observer?.writing(reset, hardState, append);
    this.parts.wal.append({
      reset,
      hardState: hardState === null ? null : encodeHardState(hardState),
      // If this is not after the last index of the log file, the file is truncated there first.
      firstIndex: append[0]?.index ?? 0,
      entries: append.map((entry) => entry.bytes),
      done: () => this.loop.run(() => this.#complete()),
    });
  }

  /** Sends messages that wait for earlier writes only: at once if none is pending, else after the last of them. */
  #sendAfterPendingWrites(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const last = this.#pending.pop();
    if (last === undefined) {
      for (const message of messages) this.#sender.send(message);
      return;
    }
    const needed = last.messages.filter((earlier) => !messages.some((later) => isSupersededBy(earlier, later)));
    this.#pending.push({ ...last, messages: [...needed, ...messages] });
  }

  #complete(): void {
    const write = this.#pending.shift();
    if (write === undefined)
      throw new RaftkvError('INVARIANT_BROKEN', 'the log has completed a write that it never got');
    const { term, index, hardState, messages } = write;
    for (const message of messages) this.#sender.send(message);
    this.loop.step({ kind: 'persisted', term, index, hardState });
  }

  /** Reads entries for a lagging follower from the log file, because the core's cache does not hold them any more. */
  readBack({ peer, fromIndex, bytesMax }: ReadBack): void {
    const { log } = this.core;
    const read = this.parts.wal.read(fromIndex, log.firstCachedIndex - 1, bytesMax).catch((error) => {
      // If they were compacted away meanwhile, nobody needs them: the follower gets a snapshot.
      if (fromIndex > log.snapshotIndex) throw error;
      return [];
    });
    this.loop.runInBackground(read, (records) =>
      this.loop.step({ kind: 'readBack', peer, entries: records.map((record) => readEntry(record, 0)) }),
    );
  }
}

/**
 * Whether an answer to the leader says no more than a later one. A follower whose disk hangs still gets heartbeats and
 * empty appends. If it kept an answer to each, they would take more and more memory for as long as the disk hangs.
 */
function isSupersededBy(earlier: Message, later: Message): boolean {
  if (earlier.to !== later.to || earlier.term > later.term) return false;
  if (earlier.kind === 'heartbeatReply') return later.kind === 'heartbeatReply' && earlier.round <= later.round;
  if (earlier.kind !== 'appendReply' || later.kind !== 'appendReply') return false;
  return earlier.success === later.success && earlier.index <= later.index;
}

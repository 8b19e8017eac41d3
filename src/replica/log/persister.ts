// Writes the Raft core's entries and hard state to the WAL, and holds back the messages that depend on them.

import { RaftkvError } from '../../base/errors.ts';
import { readEntry } from '../../raft/state/entry.ts';
import type { Effects, Entry, HardState, LogReadRequest, Message } from '../../raft/state/types.ts';
import type { LogBase } from '../../storage/wal/types.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { Sender } from '../peers/sender.ts';
import { encodeHardState } from './hard-state.ts';

interface PendingWrite {
  /** Term and index of the last entry in the write, or both 0 if it contains no entries. */
  readonly term: number;
  readonly index: number;
  readonly hardState: HardState | null;
  /** Messages to send once the write is durable. */
  readonly messages: readonly Message[];
}

/**
 * Writes the core's persistence effects to the WAL. When a write is durable, it sends the messages that depend on the
 * write and notifies the core. The WAL completes writes in order, so a vote or acknowledgment is never sent before the
 * data it depends on is durable.
 */
export class Persister extends Component<ContextWithMutable<'wal'>> {
  readonly #sender: Pick<Sender, 'send'>;
  /** WAL writes that are queued or in flight, oldest first. */
  readonly #pendingWrites: PendingWrite[] = [];

  constructor(context: ContextWithMutable<'wal'>, loop: Loop, sender: Pick<Sender, 'send'>) {
    super(context, loop);
    this.#sender = sender;
  }

  /** Handles the `hardState`, `append`, `install` and `sendAfterPersist` effects of one step. */
  persist({ install, hardState, append, sendAfterPersist }: Effects): void {
    // Resetting the log is safe because the installed snapshot is already durable.
    const reset = install?.resetLog === true ? install : null;
    if (reset === null && hardState === null && append.length === 0) this.#sendAfterPendingWrites(sendAfterPersist);
    else this.#write(reset, hardState, append, sendAfterPersist);
  }

  /**
   * Writes a hard state without entries, for example at shutdown so that the next startup knows the commit index. If
   * `reset` is given, the log is also reset to start at that position.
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
    this.#pendingWrites.push({ term: last?.term ?? 0, index: last?.index ?? 0, hardState, messages });
    this.context.observer?.onWalWrite(reset, hardState, append);
    // The hard state shares the write, so that no entry becomes durable before the term that it belongs to.
    this.context.wal.append({
      reset,
      hardState: hardState === null ? null : encodeHardState(hardState),
      // If the WAL already contains this index, it is first truncated from there.
      firstIndex: append[0]?.index ?? 0,
      entries: append.map((entry) => entry.bytes),
      done: () => this.loop.run(() => this.#onOldestWriteDurable()),
    });
  }

  /**
   * Sends messages that depend only on earlier writes: immediately if no write is pending, otherwise after the last
   * one.
   */
  #sendAfterPendingWrites(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    const last = this.#pendingWrites.pop();
    if (last === undefined) {
      for (const message of messages) this.#sender.send(message);
      return;
    }
    const needed = last.messages.filter((earlier) => !messages.some((later) => isSupersededBy(earlier, later)));
    this.#pendingWrites.push({ ...last, messages: [...needed, ...messages] });
  }

  #onOldestWriteDurable(): void {
    const write = this.#pendingWrites.shift();
    if (write === undefined)
      throw new RaftkvError('INVARIANT_BROKEN', 'the WAL completed a write that was never submitted');
    const { term, index, hardState, messages } = write;
    for (const message of messages) this.#sender.send(message);
    this.loop.step({ kind: 'persisted', term, index, hardState });
  }

  /** Reads entries that are no longer in the core's cache from the WAL, for a lagging follower. */
  readEntriesForFollower({ peer, fromIndex, bytesMax }: LogReadRequest): void {
    const { log } = this.core;
    const read = this.context.wal.read(fromIndex, log.firstCachedIndex - 1, bytesMax).catch((error) => {
      // Ignore the error if the entries were compacted in the meantime: the follower will get a snapshot instead.
      if (fromIndex > log.snapshotIndex) throw error;
      return [];
    });
    this.loop.runInBackground(read, (records) =>
      this.loop.step({ kind: 'readBack', peer, entries: records.map((record) => readEntry(record, 0)) }),
    );
  }
}

/**
 * Whether a later response to the leader makes an earlier one redundant. A follower with a stalled disk keeps receiving
 * heartbeats and empty appends, and queuing a response to each would use unbounded memory.
 */
function isSupersededBy(earlier: Message, later: Message): boolean {
  if (earlier.to !== later.to || earlier.term > later.term) return false;
  if (earlier.kind === 'heartbeatReply') return later.kind === 'heartbeatReply' && earlier.round <= later.round;
  if (earlier.kind !== 'appendReply' || later.kind !== 'appendReply') return false;
  return earlier.success === later.success && earlier.index <= later.index;
}

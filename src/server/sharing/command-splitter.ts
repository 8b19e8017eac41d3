import { CommandList } from '../../kv/operations/command-list.ts';
import { type Item, Op, type ResultCode, type ResultDetail, WriteCommand } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import type { ClientLimits } from './limits.ts';

/** Two parts keep the pipeline full: one is being replicated while the previous one is applied. */
const PARTS_IN_FLIGHT_MAX = 2;

const scratchPartCommand = new WriteCommand();

/**
 * Proposes the writes of a node's clients. A large command is split into parts, so that other clients' writes can be
 * committed in between (docs/internals/design/raft.md, "Large commands are sent in parts"). Only one command is split
 * at a time. Others are proposed whole, as are all commands while the node may not propose parts.
 *
 * - A replica's buffer is always a prefix of one command (`kv/sessions.ts`): a first part resets it, an out-of-sequence
 *   part is ignored, and a new session starts empty.
 * - Snapshots and digests include the buffer, which remains if its member is removed midway.
 * - Later requests on the connection are proposed after the last part.
 * - If a part fails, the client gets the error and the rest are not sent. If another process ends the session midway,
 *   the outcome is reported as unknown; that is too rare to justify resending everything.
 */
export class CommandSplitter implements WriteCompletion {
  readonly #replica: Pick<Replica, 'propose' | 'mayPropose'>;
  readonly #limits: Pick<ClientLimits, 'largeCommandBytes' | 'partBytesMax'>;
  /** The encoded command that is being split. The buffer is reused for the next one. */
  readonly #encodedCommand = new CommandList(0, 0);
  /** Receives the result of the command that is being split; null if there is none. */
  #completion: WriteCompletion | null = null;
  #proposedBytes = 0;
  /** How many proposed parts have no result yet. Some may belong to a command that has already failed. */
  #partsInFlight = 0;

  constructor(
    replica: Pick<Replica, 'propose' | 'mayPropose'>,
    limits: Pick<ClientLimits, 'largeCommandBytes' | 'partBytesMax'>,
  ) {
    this.#replica = replica;
    this.#limits = limits;
  }

  /** Every part has the author of the command that is being split. */
  get author(): string | null {
    return this.#completion?.author ?? null;
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    const isLarge = command.valueEnd - command.valueStart >= this.#limits.largeCommandBytes;
    const isIdle = this.#completion === null && this.#partsInFlight === 0;
    if (!isLarge || !isIdle || !this.#replica.mayPropose(Op.part)) {
      this.#replica.propose(command, completion);
      return;
    }
    this.#encodedCommand.clear();
    this.#encodedCommand.add(command);
    this.#completion = completion;
    this.#proposedBytes = 0;
    this.#proposeNextParts();
  }

  /** Whether this write is being sent in parts, in which case a write proposed after it could be applied first. */
  isInParts(completion: WriteCompletion): boolean {
    return this.#completion === completion;
  }

  readonly #proposeNextParts = (): void => {
    const { bytes, length } = this.#encodedCommand;
    while (this.#completion !== null && this.#partsInFlight < PARTS_IN_FLIGHT_MAX && this.#proposedBytes < length) {
      const start = this.#proposedBytes;
      this.#proposedBytes = Math.min(length, start + this.#limits.partBytesMax);
      this.#partsInFlight++;
      scratchPartCommand
        .begin(Op.part, bytes, 0, 0)
        .setStorageFields(0, 0, start, this.#proposedBytes)
        .setArg(length, start);
      this.#replica.propose(scratchPartCommand, this);
    }
  };

  /** Called when a part has been applied. */
  onWriteResult(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.#partsInFlight--;
    const completion = this.#completion;
    if (completion === null) return;
    if (this.#partsInFlight > 0 || this.#proposedBytes < this.#encodedCommand.length) {
      // `Replica.propose` must not be called from within a completion.
      queueMicrotask(this.#proposeNextParts);
      return;
    }
    this.#completion = null;
    // The last part returns the command's result, or a plain 'ok' if this node's proposer session was replaced midway.
    if (code === 'ok') completion.onWriteFailed('overtaken');
    else completion.onWriteResult(code, item, text, detail);
  }

  /** Abandons the remaining parts. The command can then take effect only if its last part was already proposed. */
  onWriteFailed(failure: Failure): void {
    this.#partsInFlight--;
    const completion = this.#completion;
    this.#completion = null;
    completion?.onWriteFailed(failure);
  }
}

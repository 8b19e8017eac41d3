import { CommandList } from '../../kv/operations/command-list.ts';
import { type Item, Op, type ResultCode, type ResultDetail, WriteCommand } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import type { ClientLimits } from './limits.ts';

/** One part is on its way while the one before it is applied. */
const PARTS_MAX = 2;

const part = new WriteCommand();

/**
 * Proposes the writes of all clients of a node. A long one goes through the log in parts, so that those of others pass
 * between them (docs/why/raft.md, "A long command comes in parts"). One that `LargeWrites` admits meanwhile goes in one
 * piece, and so do all while the cluster does not know parts.
 */
export class LongCommands implements WriteCompletion {
  readonly #replica: Pick<Replica, 'propose' | 'mayPropose'>;
  readonly #limits: Pick<ClientLimits, 'longCommandBytes' | 'partBytesMax'>;
  /** Has the command that is being sent. Its memory serves the next one. */
  readonly #encoded = new CommandList(0, 0);
  /** Who waits for its result; null if no command is being sent. */
  #completion: WriteCompletion | null = null;
  #sentBytes = 0;
  /** The parts that have no answer yet. Some may be of a command that has failed. */
  #underWay = 0;

  constructor(
    replica: Pick<Replica, 'propose' | 'mayPropose'>,
    limits: Pick<ClientLimits, 'longCommandBytes' | 'partBytesMax'>,
  ) {
    this.#replica = replica;
    this.#limits = limits;
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    const isLong = command.valueEnd - command.valueStart >= this.#limits.longCommandBytes;
    const isIdle = this.#completion === null && this.#underWay === 0;
    if (!isLong || !isIdle || !this.#replica.mayPropose(Op.part)) {
      this.#replica.propose(command, completion);
      return;
    }
    this.#encoded.clear();
    this.#encoded.add(command);
    this.#completion = completion;
    this.#sentBytes = 0;
    this.#sendOn();
  }

  /** Whether the write of `completion` goes in parts: until it has its answer, one that is proposed later passes it. */
  isInParts(completion: WriteCompletion): boolean {
    return this.#completion === completion;
  }

  readonly #sendOn = (): void => {
    const { bytes, length } = this.#encoded;
    while (this.#completion !== null && this.#underWay < PARTS_MAX && this.#sentBytes < length) {
      const start = this.#sentBytes;
      this.#sentBytes = Math.min(length, start + this.#limits.partBytesMax);
      this.#underWay++;
      part.begin(Op.part, bytes, 0, 0).store(0, 0, start, this.#sentBytes).arg(length, start);
      this.#replica.propose(part, this);
    }
  };

  /** A part has its answer. */
  written(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.#underWay--;
    const completion = this.#completion;
    if (completion === null) return;
    if (this.#underWay > 0 || this.#sentBytes < this.#encoded.length) {
      // The replica is not to be asked for more from within its call.
      queueMicrotask(this.#sendOn);
      return;
    }
    this.#completion = null;
    // The last part has the result of the command, unless another process has ended the session of this node meanwhile.
    if (code === 'ok') completion.writeFailed('overtaken');
    else completion.written(code, item, text, detail);
  }

  /** The others are not sent, so the command takes no effect, unless the last one is under way, too. */
  writeFailed(failure: Failure): void {
    this.#underWay--;
    const completion = this.#completion;
    this.#completion = null;
    completion?.writeFailed(failure);
  }
}

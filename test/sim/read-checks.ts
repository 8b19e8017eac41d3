import type { Core, Leadership, PendingRead } from '../../src/raft/state/core.ts';
import type { Effects, Input, NodeId } from '../../src/raft/state/types.ts';
import { isQuorum, keyOf } from './durability.ts';
import type { World } from './world.ts';

/**
 * Checks that a read is confirmed by a quorum's responses to a heartbeat round that started after the read arrived. It
 * tracks which directory responded to which round and requested which read, from the messages alone and independently
 * of the core.
 */
interface Acknowledgments {
  /** The latest round that each directory has responded to while eligible, by node id and directory id. */
  readonly rounds: Map<string, number>;
  /** The directories whose read request also counts as an acknowledgment, by the `from id` of the read. */
  readonly readers: Map<string, Set<string>>;
}

export class ReadChecks {
  readonly #world: World;
  readonly #acknowledgments = new WeakMap<Leadership, Acknowledgments>();

  constructor(world: World) {
    this.#world = world;
  }

  /** To be called before each step. */
  recordInput(core: Core, input: Input): void {
    const { leading } = core;
    if (leading === null || input.kind !== 'receive' || input.message.term !== core.term) return;
    const { message } = input;
    if (message.kind === 'heartbeatReply' && !message.cannotVote) {
      const { rounds } = this.#acknowledgmentsOf(leading);
      const directoryId = keyOf(message.from, message.directoryId);
      rounds.set(directoryId, Math.max(rounds.get(directoryId) ?? 0, message.round));
    } else if (message.kind === 'readIndex' && !message.cannotVote) {
      const { readers } = this.#acknowledgmentsOf(leading);
      const name = nameOf(message.from, message.id);
      const directories = readers.get(name) ?? new Set();
      readers.set(name, directories.add(keyOf(message.from, message.directoryId)));
    }
  }

  #acknowledgmentsOf(leading: Leadership): Acknowledgments {
    const known = this.#acknowledgments.get(leading);
    if (known !== undefined) return known;
    const acknowledgments: Acknowledgments = { rounds: new Map(), readers: new Map() };
    this.#acknowledgments.set(leading, acknowledgments);
    return acknowledgments;
  }

  /** `before` holds the reads that were pending before the step, each with its round at that time. */
  check(
    core: Core,
    input: Input,
    effects: Effects,
    roundBefore: number,
    before: ReadonlyMap<PendingRead, number>,
  ): void {
    const { leading, id } = core;
    if (leading === null) return;
    for (const read of leading.reads) {
      if (read.round !== 0 && read.round <= roundBefore && !before.has(read)) {
        this.#fail(`leader ${id} assigns a read to round ${read.round}, which started before the read arrived`);
      }
    }
    const rounds = new Map<string, number>();
    for (const [{ from, id: read }, round] of before) {
      // If a request arrived twice, the response may be for the first copy. A held read has no round yet.
      const name = nameOf(from, read);
      if (round !== 0) rounds.set(name, Math.min(rounds.get(name) ?? round, round));
    }
    const confirmed = (from: NodeId, read: number) =>
      this.#checkConfirmed(core, leading, nameOf(from, read), rounds.get(nameOf(from, read)) ?? 0);
    // A confirmation from an earlier leader may arrive late.
    const isReply = input.kind === 'receive' && input.message.kind === 'readIndexReply';
    for (const { id: read } of isReply ? [] : effects.reads) confirmed(id, read);
    for (const messages of [effects.sendNow, effects.sendAfterPersist]) {
      for (const message of messages) {
        if (message.kind !== 'readIndexReply' || message.index < 0) continue;
        confirmed(message.to, message.id);
      }
    }
  }

  /** `round` is 0 if none was needed: then the leader and the reader alone must be a quorum. */
  #checkConfirmed({ id, eligibility, configurations }: Core, leading: Leadership, read: string, round: number): void {
    const configuration = configurations.current;
    const { directoryId } = eligibility;
    const { rounds, readers } = this.#acknowledgmentsOf(leading);
    // Count the leader, the reader (whose request is also an acknowledgment), and every node that responded to this
    // round or a later one.
    const agrees = (key: string) =>
      key === keyOf(id, directoryId) ||
      readers.get(read)?.has(key) === true ||
      (round > 0 && (rounds.get(key) ?? 0) >= round);
    if (isQuorum(configuration, agrees)) return;
    const keys = configuration.details.map((each) => keyOf(each.id, each.directoryId)).filter(agrees);
    this.#fail(`leader ${id} confirms a read in round ${round}, acknowledged only by ${keys.join(', ')}`);
  }

  #fail(message: string): void {
    this.#world.fail('read index quorum', message);
  }
}

/** Reads of two nodes may have the same id. */
function nameOf(from: NodeId, id: number): string {
  return `${from} ${id}`;
}

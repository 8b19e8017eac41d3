import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Core } from '../../src/raft/state/core.ts';
import type { Progress } from '../../src/raft/state/progress.ts';
import type { Effects, Input } from '../../src/raft/state/types.ts';
import type { Incarnation } from './incarnation.ts';
import type { World } from './world.ts';

/**
 * Snapshot invariants: a snapshot holds the state as of its index, whatever was applied while it was being written; the
 * entries it covers are committed; and the log is compacted only up to a durable snapshot.
 */
export class SnapshotChecks {
  /** The numbers of snapshots taken, snapshots installed from a peer, and log compactions. */
  taken = 0;
  installed = 0;
  /** How many installed snapshots were already covered by the log, which was therefore kept. */
  kept = 0;
  compactions = 0;
  readonly #world: World;
  readonly #committedTermAt: (index: number) => number | undefined;
  /** The hash of the full state, including sessions, at each index where a snapshot was taken or loaded. */
  readonly #hashes = new Map<number, string>();
  /** The ticks since the leader last offered a snapshot, for each follower with an offer pending. */
  readonly #sinceOffer = new WeakMap<Progress, number>();
  /** The index of the snapshot being installed on each incarnation, as requested by its core. */
  readonly #installing = new WeakMap<Incarnation, number>();

  constructor(world: World, committedTermAt: (index: number) => number | undefined) {
    this.#world = world;
    this.#committedTermAt = committedTermAt;
  }

  recovered(incarnation: Incarnation, machine: StateMachine, index: number): void {
    this.#checkState(incarnation, machine, index, 'has recovered');
  }

  begins(incarnation: Incarnation, machine: StateMachine, index: number): void {
    this.taken++;
    this.#checkState(incarnation, machine, index, 'takes a snapshot of');
  }

  /** Called when the replica reports that it has replaced its state with a snapshot up to `index`. */
  replaced(incarnation: Incarnation, machine: StateMachine, index: number): void {
    if (this.#installing.get(incarnation) !== index) {
      this.#fail(
        `node ${incarnation.nodeId} replaces its state with the snapshot at ${index}, which its core did not request`,
      );
      return;
    }
    this.#installing.delete(incarnation);
    if (incarnation.alive) this.#checkState(incarnation, machine, index, 'has installed');
  }

  /** `hasSnapshotEntry` is whether the log contained the last entry of the received snapshot before the step. */
  stepped(incarnation: Incarnation, core: Core, input: Input, effects: Effects, hasSnapshotEntry: boolean): void {
    const { log, snapshot } = core;
    if (input.kind === 'compact') this.compactions++;
    if (log.snapshotIndex > 0 && (snapshot === null || snapshot.index < log.snapshotIndex)) {
      this.#fail(
        `node ${core.id} compacted its log up to ${log.snapshotIndex}; its snapshot is ${snapshot?.index ?? 0}`,
      );
    }
    if (input.kind === 'tick') this.#checkOffers(core, effects);
    if (effects.install === null) return;
    const { index, term, resetLog } = effects.install;
    if (hasSnapshotEntry && resetLog) {
      this.#fail(`node ${core.id} discards its log after entry ${index}, although the log matches the snapshot`);
    }
    if (!resetLog) this.kept++;
    this.installed++;
    this.#installing.set(incarnation, index);
    if (this.#committedTermAt(index) === term) return;
    this.#fail(`node ${core.id} installs a snapshot up to ${index} of term ${term}, which was never committed`);
  }

  /** An offer may be lost or arrive at a bad time, so the leader must repeat it well before the transfer times out. */
  #checkOffers({ id, leading, options }: Core, { sendNow }: Effects): void {
    for (const [peer, progress] of leading?.progress ?? []) {
      const isOffered = sendNow.some(({ kind, to }) => kind === 'snapshotOffer' && to === peer);
      const ticks = isOffered || progress.state !== 'snapshot' ? 0 : (this.#sinceOffer.get(progress) ?? 0) + 1;
      this.#sinceOffer.set(progress, ticks);
      if (ticks <= options.heartbeatIntervalTicks) continue;
      this.#fail(`leader ${id} has not offered node ${peer} the snapshot that it needs for ${ticks} ticks`);
    }
  }

  #checkState(incarnation: Incarnation, machine: StateMachine, index: number, how: string): void {
    const hash = machine.hash();
    const known = this.#hashes.get(index);
    this.#hashes.set(index, known ?? hash);
    if (known === undefined || known === hash) return;
    this.#fail(`node ${incarnation.nodeId} ${how} state ${hash} at entry ${index}, but another replica had ${known}`);
  }

  #fail(message: string): void {
    this.#world.fail('snapshot consistency', message);
  }
}

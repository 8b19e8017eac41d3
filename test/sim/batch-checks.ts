import { type BatchHeader, REGISTRATION_SEQUENCE } from '../../src/kv/operations/batch.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { NO_NODE } from '../../src/raft/state/types.ts';
import type { World } from './world.ts';

/**
 * Checks that each write batch appears in the log exactly once, and after its predecessor
 * (replica/writes/proposal-queue.ts). The session table would skip duplicates, but they could fill the log; it would
 * also skip every batch after a gap.
 */
export class BatchChecks {
  readonly #world: World;
  /** The log index of each batch, by proposer, session and sequence number. */
  readonly #indexes = new Map<string, number>();

  constructor(world: World) {
    this.#world = world;
  }

  /** The batch with this header is the entry at `index`, which `machine` has just applied. */
  applied({ proposer, sessionId, sequence }: BatchHeader, index: number, machine: StateMachine): void {
    if (proposer === NO_NODE || sequence === REGISTRATION_SEQUENCE) return;
    const batch = `batch ${sequence} of session ${sessionId} of node ${proposer}`;
    const known = this.#indexes.get(batch);
    if (known !== undefined && known !== index)
      this.#world.fail('no duplicate batches', `entries ${known} and ${index} are both ${batch}`);
    this.#indexes.set(batch, index);
    const session = machine.session(proposer);
    if (session?.sessionId === sessionId && session.lastSequence < sequence)
      this.#world.fail(
        'no batch gaps',
        `entry ${index} is ${batch}, but the last applied sequence number was ${session.lastSequence}`,
      );
  }
}

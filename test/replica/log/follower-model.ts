import { silentLogger } from '../../../src/base/logger.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../src/raft/state/configuration.ts';
import { emptyEffects } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST, sealEntry } from '../../../src/raft/state/entry.ts';
import type { Entry } from '../../../src/raft/state/types.ts';
import { Persister } from '../../../src/replica/log/persister.ts';
import { LogRecovery } from '../../../src/replica/log/recovery.ts';
import type { LogBase, Wal } from '../../../src/storage/wal/types.ts';
import { openWal } from '../../../src/storage/wal/wal.ts';
import { SMALL } from '../../storage/wal/harness.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { seededRandom } from '../../support/random.ts';
import { coreOf } from '../cores.ts';
import { batchOf, beginSession, contextOf, loopOf, ManualClock } from '../support.ts';

const FIRST_VOTERS = [1, 2, 3];

/**
 * A follower with a real WAL, plus a model of what it should recover. At random it appends entries, advances the commit
 * index, overwrites entries from deposed leaders, takes and receives snapshots, and deletes old segments.
 */
export class FollowerModel {
  /** All entries from index 1, as if nothing had been compacted. */
  readonly entries: Entry[] = [];
  commitIndex = 0;
  term = 1;
  /** The newest snapshot. */
  base: LogBase = { index: 0, term: 0 };
  readonly #random: () => number;
  readonly #disk = new MemoryDisk();
  #written = 0;
  #durable = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** Simulates one run of the process: replays the WAL and then performs `steps` writes. Returns the recovery. */
  async runIncarnation(steps: number, cacheBytesMax: number): Promise<LogRecovery> {
    const { index } = this.base;
    const stateMachine = this.stateAt(index);
    const configuration = createVoterConfiguration(this.votersAt(index));
    const recovery = new LogRecovery(
      { ...this.base, logDigest: NO_DIGEST, configuration, stateMachine },
      cacheBytesMax,
      () => false,
    );
    const place = { disk: this.#disk, directory: '/wal', clusterName: 'test', mustExist: this.#written > 0 };
    const { wal } = await openWal({
      ...{ ...place, clock: new ManualClock().forProcess(() => true), random: this.#random, limits: SMALL },
      ...{ newSink: async () => recovery, onDamage: null, onFull() {}, onFatal: fail, logger: silentLogger },
    });
    const loop = loopOf(coreOf(1), { onStep: () => void this.#durable++ });
    const persister = new Persister(contextOf({ wal }), loop, { send() {} });
    for (let step = 0; step < steps; step++) await this.#step(persister, wal);
    this.#written++;
    persister.writeHardState(this.#hardState());
    await wal.close();
    return recovery;
  }

  stateAt(index: number): StateMachine {
    const stateMachine = new StateMachine();
    beginSession(stateMachine, 1, 1);
    for (const entry of this.entries.slice(0, index)) {
      if (entry.kind === 'data') stateMachine.apply(entry.bytes, ENTRY_HEADER_BYTES, entry.index, null);
    }
    return stateMachine;
  }

  votersAt(index: number): readonly number[] {
    const last = this.entries.slice(0, index).findLast(({ kind }) => kind === 'configuration');
    return last === undefined ? FIRST_VOTERS : votersOf(last);
  }

  async #step(persister: Persister, wal: Wal): Promise<void> {
    const dice = this.#random();
    if (dice < 0.1) await this.#takeSnapshot(wal);
    else if (dice < 0.12) this.#receiveSnapshot(persister);
    else this.#append(persister, dice < 0.35);
    if (this.#random() < 0.3) await this.#allDurable();
  }

  async #takeSnapshot(wal: Wal): Promise<void> {
    const index = this.base.index + this.#below(this.commitIndex - this.base.index + 1);
    this.#setBase(index);
    await this.#allDurable();
    await wal.compact(Math.max(0, index - this.#below(20)));
  }

  /** Simulates receiving a snapshot after the other nodes have moved ahead. */
  #receiveSnapshot(persister: Persister): void {
    this.term++;
    this.entries.length = this.commitIndex;
    this.#add(1 + this.#below(60));
    this.commitIndex = this.entries.length;
    this.#setBase(this.commitIndex);
    this.#written++;
    persister.writeHardState(this.#hardState(), this.base);
  }

  #append(persister: Persister, isReplacing: boolean): void {
    if (isReplacing) {
      this.term++;
      this.entries.length = this.commitIndex + this.#below(this.entries.length - this.commitIndex + 1);
    }
    const hardState = isReplacing || this.#written % 64 === 0 ? this.#hardState() : null;
    const append = this.#add(1 + this.#below(this.#random() < 0.1 ? 40 : 4));
    if (this.#random() < 0.4) this.commitIndex += this.#below(this.entries.length - this.commitIndex + 1);
    this.#written++;
    persister.persist({ ...emptyEffects(), hardState, append });
  }

  #add(count: number): Entry[] {
    const added = Array.from({ length: count }, (_, i) => this.#entry(this.entries.length + 1 + i));
    this.entries.push(...added);
    return added;
  }

  #entry(index: number): Entry {
    if (this.#random() < 0.3) {
      const configuration = createVoterConfiguration([...FIRST_VOTERS, FIRST_VOTERS.length + index]);
      return sealEntry(encodeConfiguration(configuration, ENTRY_HEADER_BYTES), 'configuration', this.term, index);
    }
    const value = `${index}@${this.term}`.padEnd(this.#random() < 0.1 ? 4000 : 0, '.');
    return sealEntry(batchOf(`k${index % 50}`, value, { sessionId: 1, sequence: index }), 'data', this.term, index);
  }

  #setBase(index: number): void {
    this.base = { index, term: this.entries[index - 1]?.term ?? 0 };
  }

  #hardState() {
    return { term: this.term, vote: 0, commitIndex: this.commitIndex };
  }

  async #allDurable(): Promise<void> {
    while (this.#durable < this.#written) await new Promise((resolve) => setImmediate(resolve));
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count);
  }
}

export function votersOf({ kind, index }: Entry): readonly number[] {
  return kind === 'configuration' ? [...FIRST_VOTERS, FIRST_VOTERS.length + index] : [];
}

function fail(error: unknown): never {
  throw error;
}

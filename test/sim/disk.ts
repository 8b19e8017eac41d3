import type { Disk, DiskFile } from '../../src/storage/disk/disk.ts';
import { type DiskOperation, MemoryDisk } from '../support/memory-disk.ts';
import type { Random } from '../support/random.ts';
import type { Incarnation } from './incarnation.ts';
import type { World } from './world.ts';

/**
 * The disk of one simulated machine, which outlives the processes on it. test/support/memory-disk.ts stores the bytes
 * and loses unsynced data; this file adds latency, stalls and failures.
 */
export interface DiskOptions {
  /** The latency of one operation that reaches the device. */
  readonly latencyMs: { readonly min: number; readonly max: number };
}

export class SimDisk {
  memory: MemoryDisk;
  /** How many injected failures a process has hit. A crash that follows one is not a bug. */
  failuresHit = 0;
  readonly #random: Random;
  readonly #options: DiskOptions;
  #incarnation: Incarnation | null = null;
  #stalledUntilMs = 0;
  /** The operations blocked by the current stall. */
  #held: (() => void)[] = [];
  /** Called once, when the stall first blocks an operation. */
  #onHeld: () => void = () => {};
  /** Added to the latency of each operation that reaches the device. */
  #extraLatencyMs = 0;
  #hangsAt: ((operation: DiskOperation) => boolean) | null = null;
  #hung: (() => void)[] = [];

  constructor(random: Random, options: DiskOptions) {
    this.#random = random;
    this.#options = options;
    this.memory = new MemoryDisk({ schedule: (operation, complete) => this.#schedule(operation, complete) });
  }

  /** Returns the disk as it would be after a power loss that keeps only the data guaranteed to be durable. */
  durable(): MemoryDisk {
    const copy = this.memory.clone();
    copy.crash(() => 1);
    return copy;
  }

  /** Replaces the disk with `other`, in the state in which that disk was removed. */
  exchange(other: MemoryDisk): void {
    this.memory = other.clone();
    this.memory.schedule = (operation, complete) => this.#schedule(operation, complete);
  }

  /** Returns the disk as seen by one incarnation. Operations of a dead process never run. */
  openFor(incarnation: Incarnation): Disk {
    this.#incarnation = incarnation;
    const { memory } = this;
    const alive = <T>(operation: () => Promise<T>): Promise<T> =>
      incarnation.effect() ? operation() : new Promise<T>(() => {});
    return {
      makeDirectory: (path) => alive(() => memory.makeDirectory(path)),
      list: (path) => alive(() => memory.list(path)),
      open: (path, options) => alive(async () => withCrashPoints(await memory.open(path, options), incarnation)),
      rename: (from, to) => alive(() => memory.rename(from, to)),
      remove: (path) => alive(() => memory.remove(path)),
      syncDirectory: (path) => alive(() => memory.syncDirectory(path)),
    };
  }

  /** The next operation of one of these kinds fails while `mayFail`, and `onFailed` is called. */
  failNext(code: string, kinds: readonly DiskOperation['kind'][], mayFail: () => boolean, onFailed: () => void): void {
    this.memory.failOnce(code, (operation) => {
      if (!kinds.includes(operation.kind) || !mayFail()) return false;
      this.failuresHit++;
      onFailed();
      return true;
    });
  }

  /** Simulates a full disk, on which no file can grow. `onFull` is called when the first write fails. */
  fillUp(onFull: () => void): void {
    this.memory.capacityBytes = 0;
    this.memory.onFull = () => {
      this.memory.onFull = () => {};
      onFull();
    };
    this.failuresHit++;
  }

  freeSpace(): void {
    this.memory.capacityBytes = Number.POSITIVE_INFINITY;
    this.memory.onFull = () => {};
  }

  /**
   * Blocks all new and in-flight operations until `untilMs`. `onHeld` is called when the first operation has to wait.
   */
  stall(world: World, untilMs: number, onHeld: () => void): void {
    this.#onHeld = onHeld;
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, untilMs);
    world.after(untilMs - world.nowMs, () => {
      if (world.nowMs >= this.#stalledUntilMs) this.resume();
    });
  }

  /** Until `resume`, each operation that reaches the device takes this much longer. */
  slowDown(extraLatencyMs: number): void {
    this.#extraLatencyMs = extraLatencyMs;
  }

  resume(): void {
    this.#stalledUntilMs = 0;
    this.#extraLatencyMs = 0;
    this.#onHeld = () => {};
    for (const release of this.#held.splice(0)) release();
  }

  /** Makes future operations that satisfy `matches` hang forever. Other operations are unaffected. */
  hangAt(matches: (operation: DiskOperation) => boolean): void {
    this.#hangsAt = matches;
  }

  /** Whether an operation is blocked by `hangAt`. */
  get hangs(): boolean {
    return this.#hung.length > 0;
  }

  releaseHungOperations(): void {
    this.#hangsAt = null;
    for (const release of this.#hung.splice(0)) release();
  }

  powerLoss(): void {
    this.memory.crash(() => this.#random.next());
  }

  processExited(): void {
    this.memory.kill(() => this.#random.next());
  }

  /** Corrupts durable data by flipping bits or deleting a file. Returns false if there is nothing to corrupt. */
  corrupt(trace: (what: string) => void): boolean {
    const paths = this.memory.paths().filter((path) => !path.includes('.tmp') && !path.includes('/damaged/'));
    if (paths.length === 0) return false;
    const path = this.#random.pick(paths);
    if (this.#random.chance(0.15)) {
      trace(`loses ${path}`);
      this.memory.wipe(path);
      return true;
    }
    let flipped = false;
    for (let bits = this.#random.pick([1, 1, 3]); bits > 0; bits--) {
      flipped = this.#flipBit(this.#random.pick(paths), trace) || flipped;
    }
    return flipped;
  }

  /** Flips a bit in a file. Returns false if the file is empty. */
  #flipBit(path: string, trace: (what: string) => void): boolean {
    const content = this.memory.contentOf(path);
    let end = content.length;
    while (end > 0 && content[end - 1] === 0) end--;
    if (end === 0) return false;
    // Half of the time, flip a bit near the end, where corruption is easily mistaken for a torn write.
    const from = this.#random.chance(0.5) ? Math.max(0, end - 600) : 0;
    const bit = from * 8 + this.#random.below((end - from) * 8);
    trace(`bit ${bit % 8} of byte ${bit >>> 3} of ${path} is flipped`);
    this.memory.flipBit(path, bit);
    return true;
  }

  /**
   * Deletes the data directory permanently, as if the disk had been replaced. No later crash can bring any of it back.
   */
  wipe(): void {
    this.memory.wipeAll();
  }

  /** The total size of the files whose path satisfies `counts`. */
  bytesOf(counts: (path: string) => boolean): number {
    let bytes = 0;
    for (const path of this.memory.paths()) if (counts(path)) bytes += this.memory.contentOf(path).length;
    return bytes;
  }

  #schedule(operation: DiskOperation, complete: () => void): void {
    const incarnation = this.#incarnation;
    if (incarnation === null) return;
    const { min, max } = this.#options.latencyMs;
    // Cached reads, opens and closes never reach the device.
    const cheap = operation.kind !== 'sync' && operation.kind !== 'write' && operation.kind !== 'syncDirectory';
    const delayMs = cheap ? this.#random.next() * min : this.#random.skewed(min, max) + this.#extraLatencyMs;
    const finish = () => {
      // A stall that started in the meantime also blocks operations in flight.
      if (incarnation.world.nowMs < this.#stalledUntilMs) this.#hold(() => incarnation.post(delayMs, complete));
      else complete();
    };
    if (this.#hangsAt?.(operation) === true) this.#hung.push(() => incarnation.post(delayMs, finish));
    else if (incarnation.world.nowMs < this.#stalledUntilMs) this.#hold(() => incarnation.post(delayMs, finish));
    else incarnation.post(delayMs, finish);
  }

  #hold(release: () => void): void {
    this.#held.push(release);
    this.#onHeld();
    this.#onHeld = () => {};
  }
}

function withCrashPoints(file: DiskFile, incarnation: Incarnation): DiskFile {
  const never = <T>(): Promise<T> => new Promise<T>(() => {});
  return {
    write(bytes, position, done) {
      if (incarnation.effect()) file.write(bytes, position, done);
    },
    read: (buffer, offset, length, position) => file.read(buffer, offset, length, position),
    sync: () => (incarnation.effect() ? file.sync() : never()),
    size: () => file.size(),
    close: () => file.close(),
  };
}

import type { Event } from '../event-queue.ts';
import type { World } from '../world.ts';

interface Packet {
  bytesLeft: number;
  readonly onCarried: () => void;
}

/** Absorbs rounding errors. */
const NEGLIGIBLE_BYTES = 1e-6;

/** One direction of a link whose capacity is divided equally among the connections that have data to send. */
export class Bottleneck {
  readonly #world: World;
  readonly #bytesPerMs: number;
  /** The waiting packets of each connection, oldest first. No list is empty. */
  readonly #queues = new Map<object, Packet[]>();
  #updatedAtMs = 0;
  #nextEvent: Event | null = null;

  constructor(world: World, bytesPerMs: number) {
    this.#world = world;
    this.#bytesPerMs = bytesPerMs;
  }

  carry(connection: object, bytes: number, onCarried: () => void): void {
    const packet = { bytesLeft: bytes, onCarried };
    const queue = this.#queues.get(connection);
    if (queue === undefined) this.#update(() => this.#queues.set(connection, [packet]));
    else queue.push(packet);
  }

  /** Drops the connection's waiting packets. */
  drop(connection: object): void {
    this.#update(() => this.#queues.delete(connection));
  }

  #update(change = () => {}): void {
    const { nowMs } = this.#world;
    const carried: Packet[] = [];
    const shareBytes = ((nowMs - this.#updatedAtMs) * this.#bytesPerMs) / this.#queues.size;
    this.#updatedAtMs = nowMs;
    for (const [connection, queue] of this.#queues) {
      (queue[0] as Packet).bytesLeft -= shareBytes;
      while (queue[0] && queue[0].bytesLeft < NEGLIGIBLE_BYTES) carried.push(queue.shift() as Packet);
      if (queue.length === 0) this.#queues.delete(connection);
    }
    change();
    this.#scheduleNextPacket();
    for (const { onCarried } of carried) onCarried();
  }

  #scheduleNextPacket(): void {
    if (this.#nextEvent !== null) this.#nextEvent.run = null;
    const bytesLeft = [...this.#queues.values()].map(([first]) => (first as Packet).bytesLeft);
    const delayMs = (Math.min(...bytesLeft) * bytesLeft.length) / this.#bytesPerMs;
    this.#nextEvent = bytesLeft.length === 0 ? null : this.#world.after(delayMs, () => this.#update());
  }
}

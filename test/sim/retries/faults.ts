import type { Random } from '../../support/random.ts';
import type { FaultCounts } from '../fault-counts.ts';
import type { Network } from '../network.ts';
import type { SimNode } from '../node.ts';
import type { World } from '../world.ts';

export const MINUTE_MS = 60_000;
/** Shorter than a node may lag, longer than that, and longer than a record lives. */
const DURATIONS_MS = [2_000, 8_000, 45_000, 13 * MINUTE_MS, 13 * MINUTE_MS];
const KINDS = ['freeze', 'freeze', 'suspend', 'isolate', 'kill', 'freezeAll', 'wrongClock', 'allClocksJump'] as const;
/** Enough for elections, reconnects, a snapshot and a flooded listen backlog. */
const RECOVERY_MS = 40_000;

/** Injects one fault at a time. */
export class Faults {
  /** The node that is frozen or cut off, and so holds the copies that it gets. */
  victim: SimNode | null = null;
  readonly #world: World;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #network: Network;
  readonly #counts: FaultCounts;
  #calmFromMs = 0;
  /** A record outlives the promised ten minutes by enough for one jump of the cluster's time. */
  #nextJumpAtMs = 0;

  constructor(world: World, random: Random, nodes: readonly SimNode[], network: Network, counts: FaultCounts) {
    this.#world = world;
    this.#random = random;
    this.#nodes = nodes;
    this.#network = network;
    this.#counts = counts;
  }

  /** Whether nothing has been wrong since then. */
  isCalmSince(timeMs: number): boolean {
    return timeMs >= this.#calmFromMs;
  }

  /** Injects a fault, and advances time until it has been reverted. */
  injectOne(): void {
    const kind = this.#random.pick(KINDS);
    const onInjected = this.#counts.plan(kind);
    const changesClocks = kind === 'wrongClock' || kind === 'allClocksJump';
    if (changesClocks && this.#world.nowMs < this.#nextJumpAtMs) return;
    this.#world.trace(() => `fault: ${kind}`);
    onInjected();
    this.#calmFromMs = Infinity;
    const revert = this.#begin(kind, this.#random.pick(this.#nodes));
    this.#world.run(this.#world.nowMs + this.#random.pick(DURATIONS_MS), () => false);
    revert();
    this.victim = null;
    this.#calmFromMs = this.#world.nowMs + RECOVERY_MS;
    if (changesClocks) this.#nextJumpAtMs = this.#world.nowMs + 11 * MINUTE_MS;
  }

  #begin(kind: (typeof KINDS)[number], node: SimNode): () => void {
    const [nodes, network, startMs] = [this.#nodes, this.#network, this.#world.nowMs];
    const jumpMs = this.#random.pick([-1, 1]) * this.#random.pick([5_000, 9 * MINUTE_MS, 600 * MINUTE_MS]);
    switch (kind) {
      case 'freeze':
      case 'suspend':
        this.victim = node;
        node.pause();
        node.floodBacklog(this.#random.pick([0, 500]));
        return () => {
          // A suspended machine's clock is wrong until NTP corrects it.
          if (kind === 'suspend') this.#shiftClock(node, startMs - this.#world.nowMs, 10_000);
          if (this.#world.nowMs - startMs > 10_000) network.timeOutConnections(node.id);
          node.resume();
        };
      case 'isolate':
        this.victim = node;
        for (const { id } of nodes.filter((other) => other !== node)) {
          network.partition(id, node.id);
          network.partition(node.id, id);
        }
        return () => network.healAll();
      case 'kill':
        node.kill();
        return () => node.start();
      case 'freezeAll':
        for (const each of nodes) each.pause();
        return () => nodes.map((each) => each.resume());
      case 'wrongClock':
        node.jumpWallTime(jumpMs);
        return () => node.jumpWallTime(-jumpMs);
      case 'allClocksJump':
        for (const each of nodes) each.jumpWallTime(jumpMs);
        return () => {};
    }
  }

  #shiftClock(node: SimNode, byMs: number, forMs: number): void {
    node.jumpWallTime(byMs);
    this.#world.after(forMs, () => node.jumpWallTime(-byMs));
  }
}

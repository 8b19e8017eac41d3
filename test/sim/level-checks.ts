import { FIRST_LEVEL } from '../../src/base/versions.ts';
import { validateBatch } from '../../src/kv/operations/batch-validation.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Core } from '../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, readClusterLevel } from '../../src/raft/state/entry.ts';
import type { Effects, Entry, NodeId } from '../../src/raft/state/types.ts';
import type { MemoryDisk } from '../support/memory-disk.ts';
import type { Binary } from './binaries.ts';
import type { Incarnation } from './incarnation.ts';
import { committedIn } from './member-checks.ts';
import type { Network } from './network.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/**
 * Invariants of mixed-version clusters (docs/internals/formats.md). A node never holds an entry or state of a cluster
 * level that its version does not support, and never connects to a node that does. A new cluster serves only at a
 * level that is as high as its founding members' versions allow. A leader raises the level further only when all
 * members have supported it for long enough, or an operator requests it.
 */

/** What an incarnation has learned from another node's handshakes. */
interface PeerVersion {
  readonly protocolMax: number;
  /** Since when, on the incarnation's own clock. */
  readonly sinceMs: number;
}

export class LevelChecks {
  readonly #world: World;
  readonly #network: Network;
  readonly #levelDelayMs: number;
  readonly #machines = new WeakMap<Incarnation, StateMachine>();
  readonly #peerVersions = new WeakMap<Incarnation, Map<NodeId, PeerVersion>>();
  /** The highest level that each founding member has supported before the first level entry. */
  readonly #founderLevels: Map<NodeId, number>;
  /** The highest level that every version supports that has run before the first level entry. */
  #foundingLevelMin = Number.POSITIVE_INFINITY;
  /** When an operator's request to raise the level expires, on the clock of the incarnation that received it. */
  readonly #requestDeadlinesMs = new WeakMap<Incarnation, number>();
  /** The level entries that leaders have appended. */
  readonly #entries: Entry[] = [];
  /** The highest cluster level of any data that has ever been on each node's disk. */
  readonly #onDisk = new Map<NodeId, number>();

  constructor(world: World, network: Network, { levelDelayMs, nodeIds }: Plan) {
    this.#world = world;
    this.#network = network;
    this.#levelDelayMs = levelDelayMs;
    this.#founderLevels = new Map(nodeIds.map((id) => [id, 0]));
    network.onConnect = (one, other) => {
      this.#checkConnection(one, other);
      this.#checkConnection(other, one);
    };
    network.onUp = (incarnation, peer, binary) => this.#recordHandshake(incarnation, peer, binary);
  }

  opened(incarnation: Incarnation, { log }: Core, machine: StateMachine): void {
    this.#machines.set(incarnation, machine);
    if (this.#entries.length === 0) this.#recordFounder(incarnation);
    this.#checkSupported(incarnation, machine.level, 'a state');
    for (let index = log.firstCachedIndex; index <= log.lastIndex; index++) {
      const entry = log.cachedEntryAt(index);
      if (entry?.kind === 'level') this.#checkSupported(incarnation, readClusterLevel(entry), `entry ${index}`);
    }
  }

  stepped(incarnation: Incarnation, core: Core, { append }: Effects): void {
    const machine = this.#machines.get(incarnation);
    if (machine !== undefined) this.#checkSupported(incarnation, machine.level, 'a state');
    for (const entry of append) {
      if (entry.kind !== 'level') continue;
      this.#checkSupported(incarnation, readClusterLevel(entry), `entry ${entry.index}`);
      if (core.role !== 'leader') continue;
      this.#checkRaise(incarnation, core, readClusterLevel(entry));
      this.#entries.push(entry);
    }
  }

  /** The state machine would skip a batch above its level, and its clients would see only an unknown outcome. */
  applied(machine: StateMachine, { kind, bytes, index }: Entry): void {
    const level = kind === 'data' ? validateBatch(bytes, ENTRY_HEADER_BYTES).level : FIRST_LEVEL;
    if (level > machine.level) this.#fail(`entry ${index} needs level ${level}, but the level is ${machine.level}`);
  }

  /** How many level entries leaders have appended. */
  get raises(): number {
    return this.#entries.length;
  }

  /** Records that an operator requested this node to raise the level, with a timeout of `forMs`. */
  raiseRequested(incarnation: Incarnation, forMs: number): void {
    this.#requestDeadlinesMs.set(incarnation, incarnation.clock.monotonicMs() + forMs);
  }

  /** Whether the node may fail to start because its disk may hold data of a level that its version does not support. */
  mayRefuse({ nodeId, binary }: Incarnation): boolean {
    return (this.#onDisk.get(nodeId) ?? FIRST_LEVEL) > binary.highestSupportedLevel();
  }

  /** Checks that a node that failed to start because of an unsupported level left its disk unchanged. */
  checkUnchanged({ nodeId }: Incarnation, before: MemoryDisk, after: MemoryDisk): void {
    const changed = differences(before, after);
    if (changed.length > 0) this.#fail(`node ${nodeId} refuses to start, and has changed ${changed.join(', ')}`);
  }

  /** Checks that the node's version supports the level of the data that `what` describes. */
  #checkSupported({ nodeId, binary }: Incarnation, level: number, what: string): void {
    if (level > (this.#onDisk.get(nodeId) ?? FIRST_LEVEL)) this.#onDisk.set(nodeId, level);
    if (level <= binary.highestSupportedLevel()) return;
    this.#fail(`node ${nodeId} has ${what} of level ${level}, which it does not support`);
  }

  #checkConnection(from: Incarnation, to: Incarnation): void {
    const level = this.#machines.get(from)?.level ?? FIRST_LEVEL;
    if (level <= to.binary.supportedVersions.protocolMax) return;
    this.#fail(
      `node ${from.nodeId}, of level ${level}, connects to node ${to.nodeId}, which does not support that level`,
    );
  }

  #recordFounder({ nodeId, binary }: Incarnation): void {
    const [before, level] = [this.#founderLevels.get(nodeId), binary.highestSupportedLevel()];
    if (before !== undefined) this.#founderLevels.set(nodeId, Math.max(before, level));
    this.#foundingLevelMin = Math.min(this.#foundingLevelMin, level);
  }

  #recordHandshake(incarnation: Incarnation, peer: NodeId, binary: Binary): void {
    const peerVersions = this.#peerVersions.get(incarnation) ?? new Map<NodeId, PeerVersion>();
    this.#peerVersions.set(incarnation, peerVersions);
    const { protocolMax } = binary.supportedVersions;
    if (peerVersions.get(peer)?.protocolMax === protocolMax) return;
    peerVersions.set(peer, { protocolMax, sinceMs: incarnation.clock.monotonicMs() });
  }

  /** Checks what a leader must know about each member before it appends a level entry. */
  #checkRaise(incarnation: Incarnation, core: Core, level: number): void {
    this.#world.trace(() => `${core.id}: appends entry ${core.log.lastIndex}, which raises the level to ${level}`);
    // Nodes serve as soon as they have applied any level entry. A leader that was rolled back can only offer its own.
    const levelMin = Math.min(this.#foundingLevelMin, incarnation.binary.highestSupportedLevel());
    // A level entry cannot lower the level, so only the first one in a log matters.
    const isFirst = !this.#entries.some(
      ({ index, term }) => index < core.log.snapshotIndex || core.log.termAt(index) === term,
    );
    if (isFirst && level < levelMin)
      this.#fail(`leader ${core.id} lets a new cluster serve at level ${level}, not ${levelMin}`);
    if (level <= Math.min(...this.#founderLevels.values())) return;
    const later = core.configurations.entries.filter(({ index }) => index > core.log.commitIndex);
    const activeConfigurations = [committedIn(core), ...later.map(({ configuration }) => configuration)];
    const others = activeConfigurations
      .flatMap(({ details }) => details.map(({ id }) => id))
      .filter((id) => id !== core.id);
    for (const id of others) {
      const binary = this.#network.binaryAt(core.id, id);
      if (binary !== null && binary.highestSupportedLevel() >= level) continue;
      const why = binary === null ? 'is disconnected' : 'does not support it';
      this.#fail(`leader ${core.id} raises the level to ${level}, though member ${id} ${why}`);
    }
    const nowMs = incarnation.clock.monotonicMs();
    if (nowMs <= (this.#requestDeadlinesMs.get(incarnation) ?? -1) || this.#isRaisePending(core, level)) return;
    const peerVersions = this.#peerVersions.get(incarnation);
    const sinceMs = Math.max(0, ...others.map((id) => peerVersions?.get(id)?.sinceMs ?? nowMs));
    if (nowMs - sinceMs >= this.#levelDelayMs) return;
    this.#fail(`leader ${core.id} raises the level after ${nowMs - sinceMs} ms; the rollback window is still open`);
  }

  /** A level entry from an earlier term will raise the level, unless it is overwritten. */
  #isRaisePending({ log }: Core, level: number): boolean {
    return this.#entries.some((entry) => {
      const isPending = entry.index > log.appliedIndex && entry.index < log.lastIndex;
      return isPending && readClusterLevel(entry) >= level && log.termAt(entry.index) === entry.term;
    });
  }

  #fail(message: string): void {
    this.#world.fail('cluster level compatibility', message);
  }
}

/**
 * Returns the files that differ, ignoring those that every startup removes: unfinished files, and all snapshots but the
 * newest.
 */
function differences(before: MemoryDisk, after: MemoryDisk): readonly string[] {
  const kept = (disk: MemoryDisk) => {
    const paths = disk.paths().filter((path) => !/\.(tmp|part)$/.test(path));
    const newest = paths.findLast((path) => path.includes('/snapshots/'));
    return paths.filter((path) => path === newest || !path.includes('/snapshots/'));
  };
  const paths = new Set([...kept(before), ...kept(after)]);
  return [...paths].filter((path) => {
    if (!before.paths().includes(path) || !after.paths().includes(path)) return true;
    const [old, now] = [before.contentOf(path), after.contentOf(path)];
    // Startup zeroes the torn tail of the log.
    const isTorn = path.includes('/wal/') && old.length === now.length;
    return !old.equals(now) && !(isTorn && now.every((byte, at) => byte === old[at] || byte === 0));
  });
}

import { FIRST_LEVEL } from '../../src/base/versions.ts';
import { validateBatch } from '../../src/kv/operations/batch-validation.ts';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import type { Core } from '../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, readClusterLevel } from '../../src/raft/state/entry.ts';
import type { Effects, Entry, NodeId } from '../../src/raft/state/types.ts';
import type { MemoryDisk } from '../support/memory-disk.ts';
import type { Incarnation } from './incarnation.ts';
import { committedIn } from './member-checks.ts';
import type { Network } from './network.ts';
import type { Plan } from './plan.ts';
import type { Program } from './programs.ts';
import type { World } from './world.ts';

/**
 * Two programs in one cluster (docs/internals/formats.md): a program has neither the entry of a level that it does not know, nor
 * a state of it, nor a new link to a node that has; and a leader raises the level when all members have known it for
 * long, or an operator says so.
 */

/** What the hellos of another node have said to an incarnation. */
interface Heard {
  readonly protocolMax: number;
  /** Since when, by its own clock. */
  readonly sinceMs: number;
}

export class LevelChecks {
  readonly #world: World;
  readonly #network: Network;
  readonly #levelDelayMs: number;
  readonly #machines = new WeakMap<Incarnation, StateMachine>();
  readonly #heard = new WeakMap<Incarnation, Map<NodeId, Heard>>();
  /** Incarnations to which a node has come back with another program. */
  readonly #sawUpgrade = new WeakSet<Incarnation>();
  /** How long the word of an operator holds, by the clock of the incarnation that got it. */
  readonly #askedUntilMs = new WeakMap<Incarnation, number>();
  /** All that leaders have appended. */
  readonly #entries: Entry[] = [];
  /** The highest level of which a disk of each node has ever held anything. */
  readonly #onDisk = new Map<NodeId, number>();

  constructor(world: World, network: Network, { levelDelayMs }: Plan) {
    this.#world = world;
    this.#network = network;
    this.#levelDelayMs = levelDelayMs;
    network.onConnect = (one, other) => {
      this.#checkLink(one, other);
      this.#checkLink(other, one);
    };
    network.onUp = (incarnation, peer, program) => this.#hear(incarnation, peer, program);
  }

  opened(incarnation: Incarnation, { log }: Core, machine: StateMachine): void {
    this.#machines.set(incarnation, machine);
    this.#checkKnown(incarnation, machine.level, 'a state');
    for (let index = log.firstCachedIndex; index <= log.lastIndex; index++) {
      const entry = log.cachedEntryAt(index);
      if (entry?.kind === 'level') this.#checkKnown(incarnation, readClusterLevel(entry), `entry ${index}`);
    }
  }

  stepped(incarnation: Incarnation, core: Core, { append }: Effects): void {
    const machine = this.#machines.get(incarnation);
    if (machine !== undefined) this.#checkKnown(incarnation, machine.level, 'a state');
    for (const entry of append) {
      if (entry.kind !== 'level') continue;
      this.#checkKnown(incarnation, readClusterLevel(entry), `entry ${entry.index}`);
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

  /** An operator has told this node to raise the level, and waits so long for that. */
  asked(incarnation: Incarnation, forMs: number): void {
    this.#askedUntilMs.set(incarnation, incarnation.clock.monotonicMs() + forMs);
  }

  /** Whether the disk may hold something of a level that this program does not know, so that it does not start. */
  mayRefuse({ nodeId, program }: Incarnation): boolean {
    return (this.#onDisk.get(nodeId) ?? FIRST_LEVEL) > program.highestSupportedLevel();
  }

  /** Nothing may have changed on the disk of a program that did not start because of a level. */
  checkUnchanged({ nodeId }: Incarnation, before: MemoryDisk, after: MemoryDisk): void {
    const changed = differences(before, after);
    if (changed.length > 0) this.#fail(`node ${nodeId} refuses to start, and has changed ${changed.join(', ')}`);
  }

  /** `what` the node has is of this level. */
  #checkKnown({ nodeId, program }: Incarnation, level: number, what: string): void {
    if (level > (this.#onDisk.get(nodeId) ?? FIRST_LEVEL)) this.#onDisk.set(nodeId, level);
    if (level <= program.highestSupportedLevel()) return;
    this.#fail(`node ${nodeId} has ${what} of level ${level}, which it does not know`);
  }

  #checkLink(from: Incarnation, to: Incarnation): void {
    const level = this.#machines.get(from)?.level ?? FIRST_LEVEL;
    if (level <= to.program.supportedVersions.protocolMax) return;
    this.#fail(`node ${from.nodeId}, of level ${level}, has a new link to node ${to.nodeId}, which does not know that`);
  }

  #hear(incarnation: Incarnation, peer: NodeId, program: Program): void {
    const heard = this.#heard.get(incarnation) ?? new Map<NodeId, Heard>();
    this.#heard.set(incarnation, heard);
    const { protocolMax } = program.supportedVersions;
    const before = heard.get(peer)?.protocolMax;
    if (before === protocolMax) return;
    if (before !== undefined) this.#sawUpgrade.add(incarnation);
    heard.set(peer, { protocolMax, sinceMs: incarnation.clock.monotonicMs() });
  }

  /** What a leader must know of each member when it appends a level entry. */
  #checkRaise(incarnation: Incarnation, core: Core, level: number): void {
    this.#world.say(() => `${core.id}: appends entry ${core.log.lastIndex}, which raises the level to ${level}`);
    const later = core.configurations.entries.filter(({ index }) => index > core.log.commitIndex);
    const inForce = [committedIn(core), ...later.map(({ configuration }) => configuration)];
    const others = inForce.flatMap(({ details }) => details.map(({ id }) => id)).filter((id) => id !== core.id);
    for (const id of others) {
      const program = this.#network.programAt(core.id, id);
      if (program !== null && program.highestSupportedLevel() >= level) continue;
      const why = program === null ? 'is away' : 'does not know it';
      this.#fail(`leader ${core.id} raises the level to ${level}, though member ${id} ${why}`);
    }
    const nowMs = incarnation.clock.monotonicMs();
    const isNew = core.leading?.firstIndex === 1 && !this.#sawUpgrade.has(incarnation);
    if (isNew || nowMs <= (this.#askedUntilMs.get(incarnation) ?? -1) || this.#isRising(core, level)) return;
    const heard = this.#heard.get(incarnation);
    const sinceMs = Math.max(0, ...others.map((id) => heard?.get(id)?.sinceMs ?? nowMs));
    if (nowMs - sinceMs >= this.#levelDelayMs) return;
    this.#fail(`leader ${core.id} raises the level after ${nowMs - sinceMs} ms; any member could still go back`);
  }

  /** An entry of an earlier term raises the level already, unless it is replaced. */
  #isRising({ log }: Core, level: number): boolean {
    return this.#entries.some((entry) => {
      const isOpen = entry.index > log.appliedIndex && entry.index < log.lastIndex;
      return isOpen && readClusterLevel(entry) >= level && log.termAt(entry.index) === entry.term;
    });
  }

  #fail(message: string): void {
    this.#world.fail('who does not know a level stays behind it', message);
  }
}

/**
 * The files that are not the same any more, but for what every start removes: files that were not finished, and all
 * snapshots but the newest.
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
    // The torn end of the log becomes zeros.
    const isTorn = path.includes('/wal/') && old.length === now.length;
    return !old.equals(now) && !(isTorn && now.every((byte, at) => byte === old[at] || byte === 0));
  });
}

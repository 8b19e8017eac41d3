import { RaftkvError } from '../../base/errors.ts';
import { listed } from '../../base/node-names.ts';
import { highestLevel, levelFor, thisProgram } from '../../base/versions.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component, type PeerHello } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { NextLevel } from '../replica.ts';
import { askLeader, mustLead } from './leader-requests.ts';

/** What the last hello of a member has said. */
interface Program {
  readonly newestSpoken: number;
  /** Since when each hello has said so. */
  readonly sinceMs: number;
}

/** What is to become of the level, as this node sees it. */
interface Prospect {
  /** The level that all members know; the present one if it is as high. */
  readonly to: number;
  /** Until the leader raises the level by itself, if nothing is in the way. */
  readonly dueInMs: number;
  /** Why the level can't rise, or not as high as this program knows; null if nothing is in the way. */
  readonly obstacle: string | null;
}

/**
 * Raises the level of the cluster, by whose rules all replicas apply the log (docs/versions.md). Each node remembers
 * what the others speak, so that a new leader need not begin to count.
 */
export class LevelKeeper extends Component {
  readonly #programs = new Map<NodeId, Program>();
  readonly #startedAtMs = this.parts.clock.monotonicMs();
  /** A member has come back with another program. */
  #hasSeenUpgrade = false;
  #level = 0;
  /** The entry with which this leader has last raised the level. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** Requests of operators that have neither been done nor failed. */
  #requests = 0;

  constructor(parts: Parts, loop: Loop) {
    super(parts, loop);
    this.#tellLevel();
  }

  override linkUp(peer: NodeId, { newestSpoken }: PeerHello): void {
    const known = this.#programs.get(peer)?.newestSpoken;
    if (known === newestSpoken) return;
    if (known !== undefined) this.#hasSeenUpgrade = true;
    this.#programs.set(peer, { newestSpoken, sinceMs: this.parts.clock.monotonicMs() });
  }

  override entriesApplied(): void {
    this.#tellLevel();
  }

  /** New links are told which level the cluster has reached. */
  #tellLevel(): void {
    const { level } = this.parts.stateMachine;
    if (level === this.#level) return;
    this.#level = level;
    this.parts.transport.setLevel(level);
  }

  override timePassed(nowMs: number): void {
    if (this.#level >= highestLevel() || !this.loop.acceptsProposals) return;
    const { to, obstacle, dueInMs } = this.#prospect(nowMs);
    if (to > this.#level && obstacle === null && (dueInMs === 0 || this.#requests > 0)) this.#propose(to);
  }

  /**
   * Raises the level now. Resolves once that is done, also if there is nothing to raise.
   * @throws RaftkvError NOT_LEADER, UPGRADE_REFUSED
   */
  async raise(): Promise<void> {
    mustLead(this.loop);
    const { clock, timing } = this.parts;
    const { to, obstacle } = this.#prospect(clock.monotonicMs());
    if (obstacle !== null) throw refused(`the level of the cluster stays ${this.#level}: ${obstacle}`);
    if (to <= this.#level) return;
    this.#requests++;
    await askLeader(this.loop, {
      begin: () => this.#propose(to),
      find: () => this.#level >= to || undefined,
      timeoutMs: timing.requestTimeoutMs,
      giveUp(_, text) {
        throw refused(text);
      },
    }).finally(() => this.#requests--);
  }

  /** See `ReplicaStatus`. */
  next(): NextLevel | null {
    if (this.core.leading === null) return null;
    const { clock, limits } = this.parts;
    const { to, dueInMs, obstacle } = this.#prospect(clock.monotonicMs());
    if (to > this.#level) return { level: to, dueInMs: Math.ceil(dueInMs), obstacle: obstacle ?? '' };
    // The members in the way first have to run a newer program, and then for the whole time.
    return obstacle === null ? null : { level: to, dueInMs: limits.levelDelayMs, obstacle };
  }

  #prospect(nowMs: number): Prospect {
    const { core } = this;
    const others = [...core.configurations.possibleMembers()].filter((id) => id !== core.id);
    const away = others.filter((id) => !this.parts.transport.isUp(id));
    const sinceMs = Math.max(this.#startedAtMs, ...others.map((id) => this.#programs.get(id)?.sinceMs ?? nowMs));
    const own = thisProgram.newestSpoken;
    const spokenBy = (id: NodeId) => (id === core.id ? own : (this.#programs.get(id)?.newestSpoken ?? 0));
    const spoken = [own, ...others.map(spokenBy)];
    const newest = Math.max(...spoken);
    // A member runs a newer program, whose highest level this one does not know.
    const isOlder = newest > own;
    const isBehind = (id: NodeId) => (isOlder ? spokenBy(id) < newest : levelFor(spokenBy(id)) < highestLevel());
    const older = [core.id, ...others].filter(isBehind).sort((a, b) => a - b);
    const to = Math.max(this.#level, levelFor(Math.min(...spoken)));
    // Who opened the log of a new cluster need not wait: nobody can want to go back to an older program with it.
    const isNew = core.leading?.firstIndex === 1 && !this.#hasSeenUpgrade;
    const dueInMs = isNew ? 0 : Math.max(0, sinceMs + this.parts.limits.levelDelayMs - nowMs);
    const isHighest = this.#level >= highestLevel() && !isOlder;
    return { to, dueInMs, obstacle: isHighest ? null : obstacleOf(away, to > this.#level ? [] : older) };
  }

  #propose(level: number): void {
    if (!this.#entry.isOnItsWay) this.#entry.append({ kind: 'raiseLevel', level });
  }
}

function obstacleOf(away: readonly NodeId[], older: readonly NodeId[]): string | null {
  if (away.length > 0) return `${listed(away)} ${away.length > 1 ? 'are' : 'is'} not connected`;
  if (older.length > 0) return `${listed(older)} ${older.length > 1 ? 'run' : 'runs'} an older program`;
  return null;
}

function refused(text: string): RaftkvError {
  return new RaftkvError(
    'UPGRADE_REFUSED',
    text,
    'Upgrade, start or remove the nodes that are in the way, and try again; `raftkv status` shows all nodes.',
  );
}

import { RaftkvError } from '../../base/errors.ts';
import { type Effects, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import type { Events } from '../component.ts';
import type { End, Loop, LoopHandler, ReplicaInput } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { type Components, listOf } from './components.ts';

/**
 * Carries out what the Raft core asks for: `Raft.step` itself writes, sends and applies nothing, but returns effects.
 * All effects of a step are carried out before the next step. Two rules order them:
 *
 * 1. Write before you promise. A vote or a successful AppendEntries reply is sent only once the term, the vote and the
 *    entries that it rests on are on disk: those of this step and of all steps before. The core marks such messages as
 *    `sendAfterPersist`, and the persister holds them back. All others are `sendNow`: a leader sends its entries while
 *    its own disk still writes them (§10.2.1), but nothing before its term is there.
 * 2. Install before you apply. A snapshot from the leader replaces the state machine before committed entries are
 *    applied. Otherwise the entries after the snapshot would be applied to a state that lacks those before them.
 *
 * Raft asks for no other order.
 */
export class EffectHandler implements LoopHandler {
  readonly #parts: Parts;
  readonly #loop: Loop;
  readonly #components: Components;
  readonly #all: readonly Events[];
  /** Those that have one of the two most frequent events. */
  readonly #mayWait: readonly Events[];
  readonly #followEntries: readonly Events[];
  /** What the components were told last. */
  #leader: NodeId = NO_NODE;
  #term = -1;

  constructor(parts: Parts, loop: Loop, components: Components) {
    this.#parts = parts;
    this.#loop = loop;
    this.#components = components;
    this.#all = listOf(components);
    this.#mayWait = this.#all.filter((component) => 'isWaiting' in component);
    this.#followEntries = this.#all.filter((component) => 'entriesApplied' in component);
  }

  carryOut(input: ReplicaInput, effects: Effects): void {
    const { persister, sender, applier, reads } = this.#components;
    // The network and the disk. Messages leave first, because they have the disks of the others still before them.
    for (const message of effects.sendNow) sender.send(message);
    persister.persist(effects);
    for (const request of effects.readBacks) persister.readBack(request);
    if (effects.install !== null) this.#install(input, effects.install.index);
    // News for the components, in any order.
    this.#tellOneComponent(effects);
    this.#noticeLeader();
    // If the applier gets on, it puts the input `applied`, whose step comes to the last line.
    applier.applyCommitted();
    reads.answered(effects);
    if (input.kind === 'applied') for (const component of this.#followEntries) component.entriesApplied?.();
  }

  /** Replaces the state by that of the snapshot up to entry `index`, which `input` brings. */
  #install(input: ReplicaInput, index: number): void {
    if (input.kind !== 'snapshotReceived') {
      const what = `the input "${input.kind}" installs a snapshot up to entry ${index}, but brings no state`;
      throw new RaftkvError('INVARIANT_BROKEN', what);
    }
    this.#components.applier.install(input.state);
    for (const component of this.#all) component.snapshotInstalled?.();
  }

  #tellOneComponent(effects: Effects): void {
    const { membership, memberRequests, fetcher, health } = this.#components;
    if (effects.configuration !== null) membership.configurationChanged();
    if (effects.recovered) membership.recovered();
    for (const outcome of effects.memberChanges) memberRequests.answered(outcome);
    if (effects.wantSnapshot !== null) fetcher.want(effects.wantSnapshot);
    if (effects.difference !== null) health.report();
    if (effects.leavesSlowDisk !== NO_NODE) health.warnOfSlowDisk(effects.leavesSlowDisk);
  }

  #noticeLeader(): void {
    const { core } = this.#loop;
    if (core.leader === this.#leader && core.term === this.#term) return;
    const isOtherLeader = core.leader !== this.#leader;
    this.#leader = core.leader;
    this.#term = core.term;
    this.#parts.metrics.leaderChanged(core);
    for (const component of this.#all) component.leaderChanged?.();
    if (isOtherLeader) this.#parts.onLeaderChanged(core.leader, core.term);
  }

  /** In this order, a leader appends the writes of its own clients in the turn in which they came. */
  endTurn(): boolean {
    const { writes, proposer, proposals, applier, expiry, reads } = this.#components;
    const nowMs = this.#parts.clock.monotonicMs();
    writes.endTurn(nowMs);
    proposer.endTurn(nowMs);
    proposals.endTurn();
    const hasApplied = applier.applySlice();
    expiry.endTurn();
    const waitsForReads = reads.endTurn(nowMs);
    return hasApplied || waitsForReads;
  }

  sendHeldBack(): void {
    this.#components.sender.sendCommits();
  }

  timePassed(nowMs: number): void {
    for (const component of this.#all) component.timePassed?.(nowMs);
  }

  isIdle(): boolean {
    for (const component of this.#mayWait) if (component.isWaiting?.()) return false;
    return true;
  }

  beforeEnd(): void {
    const { term, vote, log } = this.#loop.core;
    this.#components.persister.writeHardState({ term, vote, commitIndex: log.commitIndex });
  }

  failAll({ kind }: End): void {
    for (const component of this.#all) component.replicaEnded?.(kind === 'outOfService' ? 'outOfService' : 'stopping');
  }
}

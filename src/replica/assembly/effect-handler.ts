import { type Effects, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { type ComponentEvents, NEVER } from '../component.ts';
import type { Loop, LoopHandler, StopReason } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { type Components, listComponents } from './components.ts';

/**
 * Carries out what the Raft core asks for: `Raft.step` itself writes, sends and applies nothing, but returns effects.
 * One rule orders them: write before you promise. A vote or a successful AppendEntries reply is sent only once the
 * term, the vote and the entries that it rests on are on disk: those of this step and of all steps before. The core
 * marks such messages as `sendAfterPersist`, and the persister holds them back. All others are `sendNow`: a leader
 * sends its entries while its own disk still writes them (§10.2.1), but nothing before its term is there.
 *
 * `proposalRefused` and `changeRefused` are for the caller of `loop.step`. For `install`, see `SnapshotFetcher`.
 */
export class EffectHandler implements LoopHandler {
  readonly #parts: Parts;
  readonly #loop: Loop;
  readonly #components: Components;
  readonly #allComponents: readonly ComponentEvents[];
  /** These three are frequent, so only the components that have these methods are visited. */
  readonly #withIterationEnd: readonly ComponentEvents[];
  readonly #withDeadline: readonly ComponentEvents[];
  readonly #withEntriesApplied: readonly ComponentEvents[];
  /** What the components were told last. */
  #leader: NodeId = NO_NODE;
  #term = -1;
  #appliedIndex: number;

  constructor(parts: Parts, loop: Loop, components: Components) {
    this.#parts = parts;
    this.#loop = loop;
    this.#components = components;
    this.#appliedIndex = parts.stateMachine.appliedIndex;
    this.#allComponents = listComponents(components);
    this.#withIterationEnd = this.#allComponents.filter((component) => 'onIterationEnd' in component);
    this.#withDeadline = this.#allComponents.filter((component) => 'deadlineMs' in component);
    this.#withEntriesApplied = this.#allComponents.filter((component) => 'entriesApplied' in component);
  }

  sendAndPersist(effects: Effects): void {
    const { persister, sender } = this.#components;
    // Messages leave first: an append has to travel, and then to wait for a disk, too.
    for (const message of effects.sendNow) sender.send(message);
    persister.persist(effects);
    for (const request of effects.readBacks) persister.readBack(request);
  }

  notify(effects: Effects): void {
    const { reads, membership, fetcher, health, transfers } = this.#components;
    if (effects.install !== null) for (const component of this.#allComponents) component.snapshotInstalled?.();
    reads.handleReadResults(effects);
    if (effects.configuration !== null) membership.configurationChanged();
    if (effects.recovered) membership.recovered();
    if (effects.wantSnapshot !== null) fetcher.handleOffer(effects.wantSnapshot);
    if (effects.difference !== null) health.report();
    transfers.afterStep(effects);
    this.#detectLeaderChange();
  }

  applyCommitted(): void {
    this.#components.applier.applyCommitted();
    const { appliedIndex } = this.#parts.stateMachine;
    if (appliedIndex === this.#appliedIndex) return;
    this.#appliedIndex = appliedIndex;
    // The core only needs this to know which entries it may drop.
    this.#loop.step({ kind: 'applied', index: appliedIndex });
    for (const component of this.#withEntriesApplied) component.entriesApplied?.();
    // Batches and reads may have waited for these entries.
    this.#loop.scheduleIterationEnd();
  }

  #detectLeaderChange(): void {
    const { core } = this.#loop;
    if (core.leader === this.#leader && core.term === this.#term) return;
    const isNewLeader = core.leader !== this.#leader;
    this.#leader = core.leader;
    this.#term = core.term;
    this.#parts.metrics.leaderChanged(core);
    for (const component of this.#allComponents) component.leaderChanged?.();
    if (isNewLeader) this.#parts.onLeaderChanged(core.leader, core.term);
  }

  onIterationEnd(nowMs: number): void {
    const { writes, proposer, proposals, sender } = this.#components;
    // Each hands on to the next, so a leader appends the writes of its own clients in the turn in which they came.
    writes.closeBatchIfReady(nowMs);
    proposer.sendToLeader(nowMs);
    proposals.appendToLog();
    for (const component of this.#withIterationEnd) component.onIterationEnd?.(nowMs);
    // Last, because an append says what is committed, which makes such a message needless.
    sender.sendCommits();
  }

  onTimer(nowMs: number): void {
    for (const component of this.#allComponents) component.onTimer?.(nowMs);
  }

  deadlineMs(): number {
    let earliestMs = NEVER;
    for (const component of this.#withDeadline) earliestMs = Math.min(earliestMs, component.deadlineMs?.() ?? NEVER);
    return earliestMs;
  }

  beforeStop(): void {
    const { term, vote, log } = this.#loop.core;
    this.#components.persister.writeHardState({ term, vote, commitIndex: log.commitIndex });
  }

  failAll({ kind }: StopReason): void {
    for (const component of this.#allComponents)
      component.replicaStopped?.(kind === 'outOfService' ? 'outOfService' : 'stopping');
  }
}

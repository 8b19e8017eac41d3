import type { Clock } from '../../base/clock.ts';
import { hardStateIsPending } from '../../raft/state/core.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Effects, type Input, type Message, NO_NODE, type NodeId } from '../../raft/state/types.ts';

export interface TracedElection {
  /** When this node lost its leader, or heard of the election, since the Unix epoch. */
  readonly atMs: number;
  /** The term in which it ended; that of this node while it goes on. */
  readonly term: number;
  /** Null while it goes on. */
  readonly leader: NodeId | null;
  /** How many nodes had a vote. */
  readonly voters: number;
  /** In the order in which they happened. */
  readonly steps: ElectionStep[];
}

interface ElectionStep {
  readonly what: ElectionEvent;
  /** The other node; this one where no other is part of it. */
  readonly node: NodeId;
  /** The term that a node wants to lead; before a node wants to, the last one. */
  readonly term: number;
  /** Counts from `atMs`. */
  readonly afterMs: number;
}

export const ELECTION_EVENTS = [
  /**
   * How it began: the link to the leader `node` broke; this node heard
   * it for the last time; a majority no longer answered this leader;
   */
  'linkLost',
  'lastHeard',
  'resigned',
  /** the leader `node` asked this node to take over. */
  'invited',
  /** This node asked the others whether they would vote for it. `node` would; `node` would not. */
  'asked',
  'agreed',
  'declined',
  /** `node` asked this one, which would vote for it, or would not. */
  'wouldVote',
  'wouldNotVote',
  /**
   * This node opened the term and voted for itself. That was on its disk,
   * and it asked for votes. `node` gave its vote; `node` gave none.
   */
  'stood',
  'requested',
  'granted',
  'refused',
  /** `node` asked for the vote of this node and got it. That was on the disk, and the answer left. Or it got none. */
  'chosen',
  'voted',
  'rejected',
  /**
   * This node led, and appended its first entry. That was on its own disk; on that of `node`; on those of a majority.
   */
  'led',
  'persisted',
  'acknowledged',
  'committed',
] as const;

type ElectionEvent = (typeof ELECTION_EVENTS)[number];

/** Enough to see how an unrest began. */
export const ELECTIONS_TRACED_MAX = 5;
/**
 * An election among nine nodes has fewer. Where no majority is there,
 * campaigns follow each other without an end: then the newest are kept.
 */
export const ELECTION_STEPS_MAX = 48;
/** Without these, a node only learned who leads. */
const PARTS: readonly ElectionEvent[] = ['asked', 'wouldVote', 'wouldNotVote', 'stood', 'chosen', 'rejected'];

interface Trace {
  readonly beganMs: number;
  readonly atMs: number;
  readonly termBefore: number;
  readonly steps: ElectionStep[];
  /** The index of this node's first entry as the leader; 0 while it does not lead. */
  firstIndex: number;
}

/**
 * Keeps what this node has seen of the last elections in which it took part, for those who want to understand one. It
 * looks at the steps of the core while there is no leader, and until the first entry of this node as the leader is
 * committed. At all other steps it notes three numbers and costs two comparisons.
 */
export class ElectionTracer {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #core: CoreView;
  readonly #tickMs: number;
  #current: Trace | null = null;
  readonly #ended: TracedElection[] = [];
  /** As they were before the step. */
  #leader = NO_NODE;
  #term = 0;
  #heardAt = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView, tickMs: number) {
    this.#clock = clock;
    this.#core = core;
    this.#tickMs = tickMs;
  }

  /** Oldest first. The last one may be under way. */
  get elections(): TracedElection[] {
    const current = this.#current;
    if (current === null || !hasPart(current)) return [...this.#ended];
    return [...this.#ended, { ...this.#described(current), leader: null, steps: [...current.steps] }];
  }

  #described({ atMs, steps }: Trace): TracedElection {
    const { term, leader, configurations } = this.#core;
    return { atMs, term, leader, voters: configurations.current.voters.length, steps };
  }

  stepping(): void {
    this.#leader = this.#core.leader;
    this.#term = this.#core.term;
    this.#heardAt = this.#core.timerStartedAt;
  }

  stepped(input: Input, effects: Effects): void {
    if (this.#core.leader !== NO_NODE && this.#current === null) return;
    this.#follow(this.#current ?? this.#begin(input), input, effects);
  }

  #begin(input: Input): Trace {
    const cause = this.#leader === NO_NODE ? null : this.#causeOf(input);
    const silentMs = cause === 'lastHeard' ? (this.#core.now - this.#heardAt) * this.#tickMs : 0;
    const beganMs = this.#clock.monotonicMs() - silentMs;
    const atMs = this.#clock.wallMs() - silentMs;
    this.#current = { beganMs, atMs, termBefore: this.#term, steps: [], firstIndex: 0 };
    if (cause !== null) this.#current.steps.push({ what: cause, node: this.#leader, term: this.#term, afterMs: 0 });
    return this.#current;
  }

  /** How this node lost its leader. */
  #causeOf(input: Input): ElectionEvent | null {
    // In another term, a successor has taken over, perhaps by invitation.
    if (this.#leader === this.#core.id) return this.#core.term === this.#term ? 'resigned' : null;
    if (input.kind === 'linkLost') return 'linkLost';
    if (input.kind === 'tick') return 'lastHeard';
    return input.kind === 'receive' && input.message.kind === 'timeoutNow' ? 'invited' : null;
  }

  #follow(trace: Trace, input: Input, effects: Effects): void {
    const { id, role, term, leader, leading, log } = this.#core;
    if (input.kind === 'receive') this.#addReceived(trace, input.message);
    const question = effects.sendNow.find(({ kind }) => kind === 'preVote');
    if (question !== undefined) this.#add(trace, 'asked', id, question.term);
    for (const message of effects.sendNow) this.#addSent(trace, message, input);
    for (const message of effects.sendAfterPersist) this.#addSent(trace, message, input);
    if (role === 'candidate' && !has(trace, 'stood', term)) this.#add(trace, 'stood', id);
    if (input.kind === 'persisted' && !hardStateIsPending(this.#core)) this.#addVotePersisted(trace);
    if (leading !== null && trace.firstIndex !== leading.firstIndex) {
      trace.firstIndex = leading.firstIndex;
      this.#add(trace, 'led', id);
    }
    if (leading !== null && log.persistedIndex >= trace.firstIndex) this.#addOnce(trace, 'persisted', id);
    if (leading !== null && log.commitIndex >= trace.firstIndex) this.#addOnce(trace, 'committed', id);
    const isOver = leader === id ? has(trace, 'committed', term) && has(trace, 'persisted', term) : leader !== NO_NODE;
    if (isOver) this.#end(trace);
  }

  #addReceived(trace: Trace, message: Message): void {
    const { kind, from } = message;
    // An answer may have changed the term of this node, and a refusal names another one.
    if (kind === 'preVoteReply')
      this.#add(trace, isYes(message) ? 'agreed' : 'declined', from, lastTerm(trace, 'asked'));
    else if (kind === 'voteReply')
      this.#add(trace, isYes(message) ? 'granted' : 'refused', from, lastTerm(trace, 'stood'));
    else if (kind === 'appendReply' && message.success && trace.firstIndex > 0 && message.index >= trace.firstIndex)
      this.#addOnce(trace, 'acknowledged', from);
  }

  #addSent(trace: Trace, message: Message, input: Input): void {
    const { kind, to, term } = message;
    // A refusal names the term of this node, and not the one that was asked for.
    const asked = input.kind === 'receive' ? input.message.term : term;
    if (kind === 'preVoteReply') this.#add(trace, isYes(message) ? 'wouldVote' : 'wouldNotVote', to, asked);
    else if (kind === 'voteReply') this.#add(trace, isYes(message) ? 'chosen' : 'rejected', to, asked);
  }

  /** The requests or the answer that waited for the disk leave now. */
  #addVotePersisted(trace: Trace): void {
    const { id, vote, term } = this.#core;
    if (vote === id && has(trace, 'stood', term)) this.#addOnce(trace, 'requested', id);
    else if (vote !== NO_NODE && has(trace, 'chosen', term)) this.#addOnce(trace, 'voted', vote);
  }

  #addOnce(trace: Trace, what: ElectionEvent, node: NodeId): void {
    if (!has(trace, what, this.#core.term, node)) this.#add(trace, what, node);
  }

  #add({ steps, beganMs }: Trace, what: ElectionEvent, node: NodeId, term = this.#core.term): void {
    // The first says how it began.
    if (steps.length >= ELECTION_STEPS_MAX) steps.splice(1, 1);
    const afterMs = Math.round((this.#clock.monotonicMs() - beganMs) * 1000) / 1000;
    steps.push({ what, node, term, afterMs });
  }

  /** If the same leader goes on, there was no election. */
  #end(trace: Trace): void {
    this.#current = null;
    if (this.#core.term === trace.termBefore || !hasPart(trace)) return;
    this.#ended.push(this.#described(trace));
    if (this.#ended.length > ELECTIONS_TRACED_MAX - 1) this.#ended.shift();
  }
}

const isYes = ({ granted, withoutRights }: { readonly granted: boolean; readonly withoutRights: boolean }): boolean =>
  granted && !withoutRights;

const lastTerm = ({ steps }: Trace, what: ElectionEvent): number | undefined =>
  steps.findLast((step) => step.what === what)?.term;

const has = ({ steps }: Trace, what: ElectionEvent, term: number, node?: NodeId): boolean =>
  steps.some((step) => step.what === what && step.term === term && (node === undefined || step.node === node));

const hasPart = ({ steps }: Trace): boolean => steps.some(({ what }) => PARTS.includes(what));

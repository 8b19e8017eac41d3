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
const PARTICIPATION_EVENTS: readonly ElectionEvent[] = [
  'asked',
  'wouldVote',
  'wouldNotVote',
  'stood',
  'chosen',
  'rejected',
];

interface Trace {
  readonly startMs: number;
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
  readonly #completed: TracedElection[] = [];
  /** As they were before the step. */
  #leaderBefore = NO_NODE;
  #termBefore = 0;
  #timerStartedAtBefore = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView, tickMs: number) {
    this.#clock = clock;
    this.#core = core;
    this.#tickMs = tickMs;
  }

  /** Oldest first. The last one may be under way. */
  get elections(): TracedElection[] {
    const current = this.#current;
    if (current === null || !hasParticipated(current)) return [...this.#completed];
    return [...this.#completed, { ...this.#toTracedElection(current), leader: null, steps: [...current.steps] }];
  }

  #toTracedElection({ atMs, steps }: Trace): TracedElection {
    const { term, leader, configurations } = this.#core;
    return { atMs, term, leader, voters: configurations.current.voters.length, steps };
  }

  stepping(): void {
    this.#leaderBefore = this.#core.leader;
    this.#termBefore = this.#core.term;
    this.#timerStartedAtBefore = this.#core.timerStartedAt;
  }

  stepped(input: Input, effects: Effects): void {
    if (this.#core.leader !== NO_NODE && this.#current === null) return;
    this.#recordStep(this.#current ?? this.#startTrace(input), input, effects);
  }

  #startTrace(input: Input): Trace {
    const cause = this.#leaderBefore === NO_NODE ? null : this.#leaderLossCause(input);
    const silentMs = cause === 'lastHeard' ? (this.#core.now - this.#timerStartedAtBefore) * this.#tickMs : 0;
    const startMs = this.#clock.monotonicMs() - silentMs;
    const atMs = this.#clock.wallMs() - silentMs;
    this.#current = { startMs, atMs, termBefore: this.#termBefore, steps: [], firstIndex: 0 };
    if (cause !== null)
      this.#current.steps.push({ what: cause, node: this.#leaderBefore, term: this.#termBefore, afterMs: 0 });
    return this.#current;
  }

  /** How this node lost its leader. */
  #leaderLossCause(input: Input): ElectionEvent | null {
    // In another term, a successor has taken over, perhaps by invitation.
    if (this.#leaderBefore === this.#core.id) return this.#core.term === this.#termBefore ? 'resigned' : null;
    if (input.kind === 'linkLost') return 'linkLost';
    if (input.kind === 'tick') return 'lastHeard';
    return input.kind === 'receive' && input.message.kind === 'timeoutNow' ? 'invited' : null;
  }

  #recordStep(trace: Trace, input: Input, effects: Effects): void {
    const { id, role, term, leader, leading, log } = this.#core;
    if (input.kind === 'receive') this.#addReceived(trace, input.message);
    const preVote = effects.sendNow.find(({ kind }) => kind === 'preVote');
    if (preVote !== undefined) this.#add(trace, 'asked', id, preVote.term);
    for (const message of effects.sendNow) this.#addSent(trace, message, input);
    for (const message of effects.sendAfterPersist) this.#addSent(trace, message, input);
    if (role === 'candidate' && !hasStep(trace, 'stood', term)) this.#add(trace, 'stood', id);
    if (input.kind === 'persisted' && !hardStateIsPending(this.#core)) this.#addVotePersisted(trace);
    if (leading !== null && trace.firstIndex !== leading.firstIndex) {
      trace.firstIndex = leading.firstIndex;
      this.#add(trace, 'led', id);
    }
    if (leading !== null && log.persistedIndex >= trace.firstIndex) this.#addOnce(trace, 'persisted', id);
    if (leading !== null && log.commitIndex >= trace.firstIndex) this.#addOnce(trace, 'committed', id);
    const isComplete =
      leader === id ? hasStep(trace, 'committed', term) && hasStep(trace, 'persisted', term) : leader !== NO_NODE;
    if (isComplete) this.#finishTrace(trace);
  }

  #addReceived(trace: Trace, message: Message): void {
    const { kind, from } = message;
    // An answer may have changed the term of this node, and a refusal names another one.
    if (kind === 'preVoteReply')
      this.#add(trace, isGranted(message) ? 'agreed' : 'declined', from, termOfLastStep(trace, 'asked'));
    else if (kind === 'voteReply')
      this.#add(trace, isGranted(message) ? 'granted' : 'refused', from, termOfLastStep(trace, 'stood'));
    else if (kind === 'appendReply' && message.success && trace.firstIndex > 0 && message.index >= trace.firstIndex)
      this.#addOnce(trace, 'acknowledged', from);
  }

  #addSent(trace: Trace, message: Message, input: Input): void {
    const { kind, to, term } = message;
    // A refusal names the term of this node, and not the one that was asked for.
    const requestedTerm = input.kind === 'receive' ? input.message.term : term;
    if (kind === 'preVoteReply') this.#add(trace, isGranted(message) ? 'wouldVote' : 'wouldNotVote', to, requestedTerm);
    else if (kind === 'voteReply') this.#add(trace, isGranted(message) ? 'chosen' : 'rejected', to, requestedTerm);
  }

  /** The requests or the answer that waited for the disk leave now. */
  #addVotePersisted(trace: Trace): void {
    const { id, vote, term } = this.#core;
    if (vote === id && hasStep(trace, 'stood', term)) this.#addOnce(trace, 'requested', id);
    else if (vote !== NO_NODE && hasStep(trace, 'chosen', term)) this.#addOnce(trace, 'voted', vote);
  }

  #addOnce(trace: Trace, what: ElectionEvent, node: NodeId): void {
    if (!hasStep(trace, what, this.#core.term, node)) this.#add(trace, what, node);
  }

  #add({ steps, startMs }: Trace, what: ElectionEvent, node: NodeId, term = this.#core.term): void {
    // The first says how it began.
    if (steps.length >= ELECTION_STEPS_MAX) steps.splice(1, 1);
    const afterMs = Math.round((this.#clock.monotonicMs() - startMs) * 1000) / 1000;
    steps.push({ what, node, term, afterMs });
  }

  /** If the same leader goes on, there was no election. */
  #finishTrace(trace: Trace): void {
    this.#current = null;
    if (this.#core.term === trace.termBefore || !hasParticipated(trace)) return;
    this.#completed.push(this.#toTracedElection(trace));
    if (this.#completed.length > ELECTIONS_TRACED_MAX - 1) this.#completed.shift();
  }
}

const isGranted = ({
  granted,
  withoutRights,
}: {
  readonly granted: boolean;
  readonly withoutRights: boolean;
}): boolean => granted && !withoutRights;

const termOfLastStep = ({ steps }: Trace, what: ElectionEvent): number | undefined =>
  steps.findLast((step) => step.what === what)?.term;

const hasStep = ({ steps }: Trace, what: ElectionEvent, term: number, node?: NodeId): boolean =>
  steps.some((step) => step.what === what && step.term === term && (node === undefined || step.node === node));

const hasParticipated = ({ steps }: Trace): boolean => steps.some(({ what }) => PARTICIPATION_EVENTS.includes(what));

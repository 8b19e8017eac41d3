import type { Clock } from '../../base/clock.ts';
import { hardStateIsPending } from '../../raft/state/core.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Effects, type Input, type Message, NO_NODE, type NodeId } from '../../raft/state/types.ts';

/** Records the steps of recent elections as this node observed them, for the election diagram on the live page. */

export interface TracedElection {
  /** When this node lost its leader or first learned of the election, in milliseconds since the Unix epoch. */
  readonly atMs: number;
  /** The term in which the election ended, or this node's current term while it is in progress. */
  readonly term: number;
  /** The winner; null while the election is in progress. */
  readonly leader: NodeId | null;
  /** The number of nodes that could vote. During a membership change, these are the old and the new voters. */
  readonly voters: number;
  /** The previous leader, if the winner's vote request said that it had transferred leadership. */
  readonly transferredBy?: NodeId | undefined;
  /** In chronological order. */
  readonly steps: ElectionStep[];
}

interface ElectionStep {
  readonly what: ElectionEvent;
  /** The peer involved in this step, or this node if no peer is involved. */
  readonly node: NodeId;
  /** The term that the candidate is campaigning for. For steps before any campaign, the previous term. */
  readonly term: number;
  /** Time elapsed since the election's `atMs`. */
  readonly afterMs: number;
}

export const ELECTION_EVENTS = [
  /**
   * How the election started. `linkLost`: the connection to the leader `node` was lost. `lastHeard`: the last message
   * from the leader arrived. `resigned`: this node stepped down as leader because it lost its quorum.
   */
  'linkLost',
  'lastHeard',
  'resigned',
  /** The leader `node` transferred leadership to this node (TimeoutNow). */
  'invited',
  /** `asked`: this node sent pre-vote requests. `agreed`, `declined`: the response from `node`. */
  'asked',
  'agreed',
  'declined',
  /** This node granted or rejected a pre-vote request from `node`. */
  'wouldVote',
  'wouldNotVote',
  /**
   * `stood`: this node became a candidate and voted for itself. `requested`: that vote was persisted and the vote
   * requests were sent. `granted`, `refused`: the response from `node`.
   */
  'stood',
  'requested',
  'granted',
  'refused',
  /**
   * `chosen`: this node granted its vote to `node`. `voted`: the vote was persisted and the response was sent.
   * `rejected`: this node rejected the vote request from `node`.
   */
  'chosen',
  'voted',
  'rejected',
  /**
   * `led`: this node became leader and appended its first entry. The entry then reached its own disk (`persisted`), the
   * disk of `node` (`acknowledged`), and a majority (`committed`).
   */
  'led',
  'persisted',
  'acknowledged',
  'committed',
] as const;

type ElectionEvent = (typeof ELECTION_EVENTS)[number];

/** Enough to show how a period of instability started. */
export const ELECTIONS_TRACED_MAX = 5;
/**
 * More than an election among nine nodes needs. Without a quorum, campaigns repeat indefinitely, and only the first
 * step, the start of the first campaign and the latest steps are kept.
 */
export const ELECTION_STEPS_MAX = 48;
/** Events that show this node took part in an election, as opposed to only learning who the leader is. */
const PARTICIPATION_EVENTS: readonly ElectionEvent[] = [
  'asked',
  'wouldVote',
  'wouldNotVote',
  'stood',
  'chosen',
  'rejected',
];

interface ElectionTrace {
  readonly startMs: number;
  readonly atMs: number;
  readonly termBefore: number;
  readonly leaderBefore: NodeId;
  /** The node that has requested this node's vote as the target of a transfer from `leaderBefore`. */
  transferTarget?: NodeId;
  readonly steps: ElectionStep[];
  /** The index of this node's first entry as leader; 0 if it is not the leader. */
  firstIndex: number;
  voters: number;
}

/**
 * Records the last few elections in which this node took part. It observes the Raft core's steps from the loss of a
 * leader until a new one is known or, if this node wins, until its first entry is committed. At all other times it does
 * almost no work per step.
 */
export class ElectionTracer {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #core: CoreView;
  readonly #tickMs: number;
  #currentTrace: ElectionTrace | null = null;
  readonly #completedElections: TracedElection[] = [];
  /** The core's leader, term and election timer start before the current step. */
  #leaderBeforeStep = NO_NODE;
  #termBeforeStep = 0;
  #timerStartedAtBefore = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView, tickMs: number) {
    this.#clock = clock;
    this.#core = core;
    this.#tickMs = tickMs;
  }

  /** The recorded elections, oldest first. The last one may still be in progress. */
  get elections(): TracedElection[] {
    const current = this.#currentTrace;
    if (current === null || !hasParticipated(current)) return [...this.#completedElections];
    return [
      ...this.#completedElections,
      { ...this.#toTracedElection(current), leader: null, steps: [...current.steps] },
    ];
  }

  #toTracedElection({ atMs, voters, steps, termBefore, leaderBefore, transferTarget }: ElectionTrace): TracedElection {
    const { term, leader } = this.#core;
    const wasTransfer = leader === transferTarget && term === termBefore + 1 && leaderBefore !== NO_NODE;
    return { atMs, term, leader, voters, steps, transferredBy: wasTransfer ? leaderBefore : undefined };
  }

  beforeStep(): void {
    this.#leaderBeforeStep = this.#core.leader;
    this.#termBeforeStep = this.#core.term;
    this.#timerStartedAtBefore = this.#core.timerStartedAt;
  }

  afterStep(input: Input, effects: Effects): void {
    if (this.#core.leader !== NO_NODE && this.#currentTrace === null) return;
    this.#recordStep(this.#currentTrace ?? this.#startTrace(input), input, effects);
  }

  #startTrace(input: Input): ElectionTrace {
    const cause = this.#leaderBeforeStep === NO_NODE ? null : this.#leaderLossCause(input);
    const silentMs = cause === 'lastHeard' ? (this.#core.now - this.#timerStartedAtBefore) * this.#tickMs : 0;
    const startMs = this.#clock.monotonicMs() - silentMs;
    const atMs = this.#clock.wallMs() - silentMs;
    this.#currentTrace = {
      startMs,
      atMs,
      termBefore: this.#termBeforeStep,
      leaderBefore: this.#leaderBeforeStep,
      steps: [],
      firstIndex: 0,
      voters: 0,
    };
    if (cause !== null)
      this.#currentTrace.steps.push({
        what: cause,
        node: this.#leaderBeforeStep,
        term: this.#termBeforeStep,
        afterMs: 0,
      });
    return this.#currentTrace;
  }

  /** Determines why this node lost its leader; null if there is no cause to show. */
  #leaderLossCause(input: Input): ElectionEvent | null {
    // If the term changed, this leader did not resign: a successor took over, possibly through a leadership transfer.
    if (this.#leaderBeforeStep === this.#core.id) return this.#core.term === this.#termBeforeStep ? 'resigned' : null;
    if (input.kind === 'linkLost') return 'linkLost';
    if (input.kind === 'tick') return 'lastHeard';
    return input.kind === 'receive' && input.message.kind === 'timeoutNow' ? 'invited' : null;
  }

  #recordStep(trace: ElectionTrace, input: Input, effects: Effects): void {
    const { id, role, term, leader, leading, log, configurations } = this.#core;
    const { voters, votersOutgoing } = configurations.current;
    // The winner may finish a membership change before its trace ends.
    if (trace.firstIndex === 0) trace.voters = new Set([...voters, ...votersOutgoing]).size;
    if (input.kind === 'receive') this.#addStepsForReceived(trace, input.message);
    const preVote = effects.sendNow.find(({ kind }) => kind === 'preVote');
    if (preVote !== undefined) this.#addStep(trace, 'asked', id, preVote.term);
    for (const message of effects.sendNow) this.#addStepsForSent(trace, message, input);
    for (const message of effects.sendAfterPersist) this.#addStepsForSent(trace, message, input);
    if (role === 'candidate' && !hasStep(trace, 'stood', term)) this.#addStep(trace, 'stood', id);
    if (input.kind === 'persisted' && !hardStateIsPending(this.#core)) this.#addVotePersisted(trace);
    if (leading !== null && trace.firstIndex !== leading.firstIndex) {
      trace.firstIndex = leading.firstIndex;
      this.#addStep(trace, 'led', id);
    }
    if (leading !== null && log.persistedIndex >= trace.firstIndex) this.#addStepOnce(trace, 'persisted', id);
    if (leading !== null && log.commitIndex >= trace.firstIndex) this.#addStepOnce(trace, 'committed', id);
    const isComplete =
      leader === id ? hasStep(trace, 'committed', term) && hasStep(trace, 'persisted', term) : leader !== NO_NODE;
    if (isComplete) this.#finishTrace(trace);
  }

  #addStepsForReceived(trace: ElectionTrace, message: Message): void {
    const { kind, from } = message;
    if (kind === 'vote' && message.transfer) trace.transferTarget = from;
    // A grant carries the term of its request, which may be an earlier one. A rejection carries the sender's term.
    if (kind === 'preVoteReply' && isGranted(message)) this.#addStep(trace, 'agreed', from, message.term);
    else if (kind === 'preVoteReply') this.#addStep(trace, 'declined', from, termOfLastStep(trace, 'asked'));
    else if (kind === 'voteReply' && isGranted(message)) this.#addStep(trace, 'granted', from, message.term);
    else if (kind === 'voteReply') this.#addStep(trace, 'refused', from, termOfLastStep(trace, 'stood'));
    else if (kind === 'appendReply' && message.success && trace.firstIndex > 0 && message.index >= trace.firstIndex)
      this.#addStepOnce(trace, 'acknowledged', from);
  }

  #addStepsForSent(trace: ElectionTrace, message: Message, input: Input): void {
    const { kind, to, term } = message;
    // A rejection carries this node's term, not the requested one, so take the term from the request.
    const requestedTerm = input.kind === 'receive' ? input.message.term : term;
    if (kind === 'preVoteReply')
      this.#addStep(trace, isGranted(message) ? 'wouldVote' : 'wouldNotVote', to, requestedTerm);
    else if (kind === 'voteReply') this.#addStep(trace, isGranted(message) ? 'chosen' : 'rejected', to, requestedTerm);
  }

  /**
   * Records that the vote is durable, which releases the vote requests or the vote response that were waiting for it.
   */
  #addVotePersisted(trace: ElectionTrace): void {
    const { id, vote, term } = this.#core;
    if (vote === id && hasStep(trace, 'stood', term)) this.#addStepOnce(trace, 'requested', id);
    else if (vote !== NO_NODE && hasStep(trace, 'chosen', term)) this.#addStepOnce(trace, 'voted', vote);
  }

  #addStepOnce(trace: ElectionTrace, what: ElectionEvent, node: NodeId): void {
    if (!hasStep(trace, what, this.#core.term, node)) this.#addStep(trace, what, node);
  }

  #addStep({ steps, startMs }: ElectionTrace, what: ElectionEvent, node: NodeId, term = this.#core.term): void {
    if (steps.length >= ELECTION_STEPS_MAX) dropOldStep(steps);
    const afterMs = Math.round((this.#clock.monotonicMs() - startMs) * 1000) / 1000;
    steps.push({ what, node, term, afterMs });
  }

  /**
   * Ends the current trace. It is discarded if the term is unchanged (there was no election) or this node took no part.
   */
  #finishTrace(trace: ElectionTrace): void {
    this.#currentTrace = null;
    if (this.#core.term === trace.termBefore || !hasParticipated(trace)) return;
    this.#completedElections.push(this.#toTracedElection(trace));
    if (this.#completedElections.length > ELECTIONS_TRACED_MAX - 1) this.#completedElections.shift();
  }
}

/** Keeps the steps that record how the election started, and when the wait for the first campaign ended. */
function dropOldStep(steps: ElectionStep[]): void {
  const firstCampaign = steps.findIndex(({ what }) => what === 'asked' || what === 'stood');
  steps.splice(firstCampaign === 1 ? 2 : 1, 1);
}

const isGranted = ({ granted, cannotVote }: { readonly granted: boolean; readonly cannotVote: boolean }): boolean =>
  granted && !cannotVote;

const termOfLastStep = ({ steps }: ElectionTrace, what: ElectionEvent): number | undefined =>
  steps.findLast((step) => step.what === what)?.term;

const hasStep = ({ steps }: ElectionTrace, what: ElectionEvent, term: number, node?: NodeId): boolean =>
  steps.some((step) => step.what === what && step.term === term && (node === undefined || step.node === node));

const hasParticipated = ({ steps }: ElectionTrace): boolean =>
  steps.some(({ what }) => PARTICIPATION_EVENTS.includes(what));

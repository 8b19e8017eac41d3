/**
 * Limits what rounds of updates put at risk (docs/internals/design/client.md, Rounds shrink after conflicts). Without
 * these limits, a longer backlog makes a conflict more likely, and each conflict makes the backlog longer.
 */

/** The functions of a round run without yielding to the event loop. */
const ROUND_UPDATES_MAX = 256;
/** What the first conflict on a key may waste, because nothing has warned of it. Other calls may wait this long. */
const FIRST_BUDGET_SHARE_OF_TIMEOUT = 1 / 64;
/**
 * The budget after a first loss is half of this. Against a steady writer, less would win sooner. But clients that
 * compete as equals lose often too, and would then spend the key's time on round trips. That matters most for updates
 * that share one write.
 */
const BUDGET_IN_BASE_TIMES = { pipeline: 3, sharedWrite: 24 } as const;
/**
 * The share of recent losses that still counts after a win. With less, a lucky win makes the next rounds too large to
 * win. With all of them, the budget of a client that mostly loses would shrink forever.
 */
const LOSSES_KEPT_AFTER_WIN = 7 / 8;
/** Below this, the timing of an attempt is noise, and a smaller one is no more likely to win. */
const BUDGET_MS_MIN = 1;

export type RoundKind = keyof typeof BUDGET_IN_BASE_TIMES;

interface RoundReport {
  /** Whether a write has conflicted, or has halted its pipeline. */
  readonly hasLost: boolean;
  /** Whether the time budget left calls out. */
  readonly wasCut: boolean;
  readonly isPipeline: boolean;
  readonly settledUpdates: number;
  /** The time for the read and the first write, which even the smallest round takes. */
  readonly baseMs: number;
  /** How much longer each further byte made the round. */
  readonly msPerByte: number;
}

/**
 * - `initial`: no round has lost, so the first budget applies too. A key never returns to this phase.
 * - `backingOff`: follows every loss, until wins have made up for the recent `losses`, of which there is at least one.
 * - `recovered`: they have. As in `initial`, each win that used its whole budget adds to the next budget.
 */
type Phase =
  | { readonly name: 'initial' | 'recovered'; readonly fullWins: number }
  | { readonly name: 'backingOff'; readonly losses: number };

function afterLoss(phase: Phase): Phase {
  return { name: 'backingOff', losses: phase.name === 'backingOff' ? phase.losses + 1 : 1 };
}

function afterWin(phase: Phase, wasCut: boolean): Phase {
  if (phase.name !== 'backingOff') return wasCut ? { ...phase, fullWins: phase.fullWins + 1 } : phase;
  const losses = Math.floor(phase.losses * LOSSES_KEPT_AFTER_WIN);
  return losses > 0 ? { ...phase, losses } : { name: 'recovered', fullWins: 0 };
}

/**
 * The size of one key's rounds. Only `record` changes it. Invariants:
 *
 * - A round may take 2 to `ROUND_UPDATES_MAX` updates, and at least `BUDGET_MS_MIN`.
 * - At the same base time, a loss never raises the budget, and a win lowers no limit.
 * - A win forgives at least one loss, so n losses are followed by `recovered` after at most n wins.
 */
export class RoundSize {
  readonly #firstBudgetMs: number;
  #phase: Phase = { name: 'initial', fullWins: 0 };
  #updatesMax = ROUND_UPDATES_MAX;
  #baseMs = 0;
  #shortestBaseMs = 0;
  #msPerByte = 0;

  constructor(timeoutMs: number) {
    this.#firstBudgetMs = FIRST_BUDGET_SHARE_OF_TIMEOUT * timeoutMs;
  }

  get updatesMax(): number {
    return this.#updatesMax;
  }

  /**
   * The budget is a time, and not a count: hundreds of quick updates are as likely to win as one, and one win clears
   * them all.
   * @param contendedKeys how many of the client's keys have lost a round and still have calls waiting
   */
  isExhaustedBy(functionsMs: number, bytes: number, kind: RoundKind, contendedKeys: number): boolean {
    return functionsMs + bytes * this.#msPerByte > this.budgetMs(kind, contendedKeys);
  }

  budgetMs(kind: RoundKind, contendedKeys: number): number {
    const phase = this.#phase;
    const share = phase.name === 'backingOff' ? 1 / (1 + phase.losses) : 1 + phase.fullWins;
    const firstBudgetMs = phase.name === 'initial' ? this.#firstBudgetMs : 0;
    // Pipelines use one event loop and one connection, so each delays the writes of the others. They therefore divide
    // one budget, which must not grow with that delay.
    const isDivided = kind === 'pipeline' && contendedKeys > 1;
    const baseMs = isDivided ? this.#shortestBaseMs / contendedKeys : this.#baseMs;
    return Math.max(BUDGET_MS_MIN, firstBudgetMs, share * BUDGET_IN_BASE_TIMES[kind] * baseMs);
  }

  record({ hasLost, wasCut, isPipeline, settledUpdates, baseMs, msPerByte }: RoundReport): void {
    this.#baseMs = baseMs;
    this.#shortestBaseMs = Math.min(baseMs, this.#shortestBaseMs || baseMs);
    const doubled = Math.min(2 * settledUpdates, ROUND_UPDATES_MAX);
    if (hasLost) {
      this.#phase = afterLoss(this.#phase);
      if (isPipeline) this.#msPerByte = msPerByte;
      // Whatever has stopped this pipeline midway, such as a wrong prediction, may stop the next one as early.
      if (isPipeline && settledUpdates > 0) this.#updatesMax = doubled;
    } else if (settledUpdates > 0) {
      this.#phase = afterWin(this.#phase, wasCut);
      // A stall may have inflated the estimate.
      this.#msPerByte /= 2;
      this.#updatesMax = Math.max(this.#updatesMax, doubled);
    }
  }
}

/**
 * The number of pipelines that a client has in flight. A halt withdraws all later ones, so they would resolve only one
 * conflict per round trip. A round that gets no slot uses a plain conditional write, which halts nothing.
 * The limit is at least 1, so a slot is free whenever no pipeline is in flight.
 */
export class PipelineSlots {
  #used = 0;
  #limit = Number.POSITIVE_INFINITY;

  get hasFree(): boolean {
    return this.#used < this.#limit;
  }

  take(): void {
    this.#used++;
  }

  /** Each pipeline that completes earns another, so halts waste no more pipelines than have succeeded. */
  release(hasCompleted: boolean): void {
    this.#limit = hasCompleted ? this.#limit + 1 : 1;
    this.#used--;
  }

  forgetHalts(): void {
    this.#limit = Number.POSITIVE_INFINITY;
  }
}

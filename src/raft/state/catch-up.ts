/**
 * Measures whether a follower keeps up with the log, in phases (the "rounds" of §4.2.1). A phase ends when the follower
 * has every entry that existed at the start of the phase, and the next phase starts immediately.
 *
 *   snapshot offer ── fetched ─▶ phase ── reached its target ─▶ phase … ── within an election timeout ─▶ caught up
 *
 * A learner that never catches up stays a learner until an operator removes it. §4.2.1 aborts the change after a while,
 * but that is unnecessary here because a lagging learner does not block other changes.
 *
 * `isCaughtUp` says whether the leader can promote a learner. Its last phase must have been shorter than an election
 * timeout, or writes could wait longer for the new voter than they would for an election.
 *
 * `retainsLog` says whether the leader must keep the entries that this follower needs, which it does from a snapshot
 * offer until the follower has caught up. Otherwise, under continuous writes, the log could be compacted past each
 * snapshot before the follower has fetched it.
 */
export class CatchUpTracker {
  /** The index that the follower must reach to finish the current phase; -1 if there is no phase. */
  #targetIndex = -1;
  /** The tick at which the current phase or snapshot transfer started. */
  #phaseStartTick = 0;
  /** How many ticks the current phase can last before the leader stops retaining the log for this follower. */
  #phaseTicksMax = 0;
  #isCaughtUp = false;
  #retainsLog = false;

  get isCaughtUp(): boolean {
    return this.#isCaughtUp;
  }

  get retainsLog(): boolean {
    return this.#retainsLog;
  }

  /** Starts timing a snapshot transfer. Its duration becomes the time limit of the first phase after it. */
  startSnapshot(now: number): void {
    this.reset();
    this.#phaseStartTick = now;
    this.#retainsLog = true;
  }

  /** Discards the measurement, because the follower is disconnected or its log position is unknown. */
  reset(): void {
    this.#targetIndex = -1;
    this.#isCaughtUp = false;
    this.#retainsLog = false;
  }

  /**
   * Call on each periodic heartbeat. While the log is retained, each phase can last as long as the previous one, and at
   * least an election timeout. A follower that is not gaining on the leader would block compaction forever, so it gets
   * another snapshot instead.
   */
  tick(now: number, matchIndex: number, lastIndex: number, electionTimeoutTicks: number): void {
    const elapsedTicks = now - this.#phaseStartTick;
    if (matchIndex < this.#targetIndex) {
      this.#isCaughtUp = false;
      if (elapsedTicks > this.#phaseTicksMax) this.#retainsLog = false;
      return;
    }
    if (this.#targetIndex >= 0) this.#isCaughtUp = elapsedTicks < electionTimeoutTicks;
    if (this.#isCaughtUp) this.#retainsLog = false;
    this.#phaseTicksMax = Math.max(elapsedTicks, electionTimeoutTicks);
    this.#targetIndex = lastIndex;
    this.#phaseStartTick = now;
  }
}

/** A planted bug: a change to the production source, applied to a copy that is then tested. */
export type Mutant = Change & {
  readonly name: string;
  /** Describes the bug and, where known, which other project has had it. */
  readonly fault: string;
  /** A second change, which removes a redundant guard that would otherwise mask the bug. */
  readonly also?: Change;
  /**
   * The unit test that detects the bug if the simulator can't, because simulated clusters rarely or never reach the
   * state in which the guard matters. Only a bug that changes src/raft may name one, because those bugs also explain
   * the algorithm. Elsewhere, it would only prove that the test can fail.
   */
  readonly test?: string;
  /** The name of a file in test/explore/fixed that detects the bug, if generated cases do so too rarely. */
  readonly finding?: string;
  /**
   * Set if detection requires a mixed-version cluster: whether both versions have the bug, or only the newer one. In
   * the latter case, the change applies to the newer version's source.
   */
  readonly mixed?: 'both' | 'newer';
  /** Set if the simulated applications detect the bug. */
  readonly applications?: true;
  /** Set if the simulated HTTP clients that retry with request IDs detect the bug. */
  readonly retries?: true;
  /** Set if generated programs detect the bug, in a comparison with the client that lacks it. */
  readonly comparison?: true;
  /** Set if generated fleets that share a lock detect the bug. */
  readonly fleets?: true;
};

export type Change = Replacement | NewBody;

/** Replaces a piece of text in a file. */
interface Replacement {
  /** The path relative to src/. */
  readonly file: string;
  /** The function, method or constant in which `find` occurs; the whole file when it is absent. */
  readonly within?: string;
  /** The text to replace, which must occur exactly once. White space and comments are ignored. */
  readonly find: string;
  readonly replace: string;
}

/** Replaces the body of a function. */
interface NewBody {
  /** The path relative to src/. */
  readonly file: string;
  readonly within: string;
  /** The new statements between the function's braces. */
  readonly body: string;
}

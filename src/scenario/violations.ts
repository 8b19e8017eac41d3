import { InvariantError, type InvariantKind } from '../raft/invariants.ts';

/** The failed checks of a scenario, and how a transcript marks them. */

export type ViolationKind = InvariantKind | 'linearizability';

export class Violation extends Error {
  readonly kind: ViolationKind;
  /** The message without its details. */
  readonly title: string;

  constructor(kind: ViolationKind, title: string, details?: string) {
    super(details === undefined ? title : `${title}: ${details}`);
    this.kind = kind;
    this.title = title;
  }
}

/** Omits the state dump in a core's invariant error, which is only useful for debugging. */
export function violationOf(error: unknown): Violation {
  if (error instanceof Violation) return error;
  if (error instanceof InvariantError) return new Violation(error.kind, error.summary);
  return new Violation('invariant', error instanceof Error ? error.message : String(error));
}

/** Harm is what the paper rules out: a violation of a property of Figure 3, or of linearizability (section 8). */
export const isHarmful = (kind: ViolationKind): boolean => kind === 'safety' || kind === 'linearizability';

/** Starts the line of a harmful violation. Those of the invariants that only raftkv has start with `! `. */
export const HARM_MARKER = '!! ';

export function formatViolation({ kind, message }: Violation): string {
  return `${isHarmful(kind) ? HARM_MARKER : '! '}${message}`;
}

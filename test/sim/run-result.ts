import type { FaultCount } from './fault-counts.ts';

/** The result of simulating one seed. */
export interface RunResult {
  readonly seed: number;
  /** Null if no invariant was violated. */
  readonly violation: { readonly check: string; readonly message: string } | null;
  readonly traceHash: string;
  readonly simulatedMs: number;
  readonly events: number;
  readonly elections: number;
  readonly entries: number;
  /** How often a log was truncated because it disagreed with the leader's. */
  readonly truncations: number;
  readonly replies: number;
  /** The number of writes with an unknown outcome. */
  readonly unknown: number;
  /** Whether the linearizability check reached its limit without a verdict. */
  readonly undecided: boolean;
  readonly faults: Readonly<Record<string, FaultCount>>;
  /** Counts of other events, by name. */
  readonly counts: Readonly<Record<string, number>>;
  readonly cpuMs: number;
}

/** The result of a run that has counted nothing. */
export function emptyRun(seed: number): RunResult {
  const nothing = {
    simulatedMs: 0,
    events: 0,
    elections: 0,
    entries: 0,
    truncations: 0,
    replies: 0,
    unknown: 0,
    cpuMs: 0,
  };
  return { seed, violation: null, traceHash: '', ...nothing, undecided: false, faults: {}, counts: {} };
}

/** Builds the result for a run that could not report its own. */
export function failedRun(seed: number, check: string, message: string): RunResult {
  return { ...emptyRun(seed), violation: { check, message: `${check}: ${message}` } };
}

import type { FaultCount } from './fault-counts.ts';
import type { RunResult } from './run-result.ts';

/**
 * If a kind of fault was planned this often and never occurred, a code change has probably made it impossible, so the
 * run does not test it. The rarest kind, a targeted wipe, occurs in about 3.7% of plans; at that rate, 200 plans
 * without it happen about once in 2,000 runs. Kinds that are planned less often, such as scenarios and sustained faults
 * in short runs, are not checked here; `sim.long.test.ts` asserts that each of those occurs.
 */
export const NEVER_INJECTED_PLANS_MIN = 200;

/** A human-readable summary of many runs. */
export class Summary {
  seeds = 0;
  readonly failures: RunResult[] = [];
  #simulatedMs = 0;
  #cpuMs = 0;
  readonly #counts = new Map<string, number>();
  readonly #faults = new Map<string, FaultCount>();

  add(result: RunResult): void {
    this.seeds++;
    this.#simulatedMs += result.simulatedMs;
    this.#cpuMs += result.cpuMs;
    if (result.violation !== null) this.failures.push(result);
    const { events, elections, entries, truncations, replies, unknown, undecided, counts } = result;
    const totals = { events, elections, entries, truncations, replies, unknown, undecided: undecided ? 1 : 0 };
    for (const [what, count] of Object.entries({ ...totals, ...counts })) {
      this.#counts.set(what, (this.#counts.get(what) ?? 0) + count);
    }
    for (const [kind, { planned, injected }] of Object.entries(result.faults)) {
      const before = this.#faults.get(kind) ?? { planned: 0, injected: 0 };
      this.#faults.set(kind, { planned: before.planned + planned, injected: before.injected + injected });
    }
  }

  progress(elapsedMs: number): string {
    const hours = this.#simulatedMs / 3_600_000;
    const perSecond = (hours / elapsedMs) * 1000;
    const perCpuSecond = (hours / Math.max(1, this.#cpuMs)) * 1000;
    const rate = `${perSecond.toFixed(2)} h/s, ${perCpuSecond.toFixed(2)} h/CPU s`;
    return `${this.seeds} seeds, ${hours.toFixed(1)} cluster-hours (${rate}), ${this.failures.length} failed`;
  }

  /** The kinds of faults that were planned often but never injected. */
  neverInjected(plansMin = NEVER_INJECTED_PLANS_MIN): readonly string[] {
    const never = [...this.#faults].filter(([, { planned, injected }]) => planned >= plansMin && injected === 0);
    return never.map(([kind]) => kind).sort();
  }

  /** Formats the event counts, and how often each kind of fault was planned and injected. */
  text(): string {
    const counts = [...this.#counts].map(([what, count]) => [wordsOf(what), `${count}`]);
    const faults = [...this.#faults].map(([kind, { planned, injected }]) => [kind, `${planned}`, `${injected}`]);
    return [...table(['', 'count'], counts), '', ...table(['fault', 'planned', 'injected'], faults)].join('\n');
  }
}

/** Formats a table sorted by its first column, which is left-aligned. Numbers are right-aligned. */
function table(head: readonly string[], rows: readonly (readonly string[])[]): readonly string[] {
  const lines = [head, ...rows.toSorted(([a = ''], [b = '']) => (a < b ? -1 : 1))];
  const widths = head.map((_, column) => Math.max(...lines.map((line) => line[column]?.length ?? 0)));
  const pad = (cell: string, i: number) => (i === 0 ? cell.padEnd(widths[0] ?? 0) : cell.padStart(widths[i] ?? 0));
  return lines.map((line) => line.map(pad).join('  '));
}

/** `snapshotsTaken` becomes `snapshots taken`; error codes stay as they are. */
function wordsOf(name: string): string {
  return name.replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}

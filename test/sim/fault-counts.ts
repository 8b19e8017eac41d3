/** How often a kind of fault was planned, and how often it was injected. */
export interface FaultCount {
  readonly planned: number;
  /** Less than `planned` if the fault was not always possible: a node that is down can't be killed. */
  readonly injected: number;
}

/** Faults by kind. */
export class FaultCounts {
  readonly byKind: Record<string, FaultCount> = {};

  /** Counts a fault as planned. Returns a callback that counts it as injected, at most once. */
  plan(kind: string): () => void {
    this.#add(kind, 1, 0);
    let injected = false;
    return () => {
      if (!injected) this.#add(kind, 0, 1);
      injected = true;
    };
  }

  #add(kind: string, planned: number, injected: number): void {
    const before = this.byKind[kind] ?? { planned: 0, injected: 0 };
    this.byKind[kind] = { planned: before.planned + planned, injected: before.injected + injected };
  }
}

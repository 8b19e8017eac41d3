import { Random } from '../../support/random.ts';
import type { World } from '../world.ts';
import type { Application } from './application.ts';
import { Cluster } from './cluster.ts';
import { Disturbances } from './disturbances.ts';
import type { Faults } from './faults.ts';

/** One use of the library by all applications of a run, with the checks of what the manual promises for it. */
export interface Workload {
  readonly applicationsMin?: number;
  /** Set if the workload has the run to itself, with this many applications and no random faults. */
  readonly sceneCount?: number;
  /** Runs in the operator's application, before the others start. */
  setUp?(operator: Application): Promise<unknown>;
  /** Starts the tasks of one application. */
  start(application: Application, faults: Pick<Faults, 'aimAt'>): void;
  /** Runs in the operator's application, once all tasks have ended and the cluster is available. */
  finish?(operator: Application): Promise<unknown> | undefined;
}

/** What the applications, workloads and faults of one run share. */
export class Stage {
  readonly world: World;
  readonly seed: number;
  readonly random: Random;
  readonly cluster: Cluster;
  readonly disturbances = new Disturbances();
  /** All that have ever been started. The first is the operator's, which is never frozen, killed or denied. */
  readonly applications: Application[] = [];
  readonly keyPrefix: string;
  readonly hasWrappers: boolean;
  /**
   * How often each property was checked and each rare path was reached. A count of 0 means that nothing was checked.
   */
  readonly counts: Record<string, number> = {};
  /** Called when the run ends, even by a violation. */
  readonly cleanups: (() => unknown)[] = [];
  /** Applications start no new work after this time. */
  workUntilMs = Number.POSITIVE_INFINITY;

  constructor(world: World, seed: number) {
    this.world = world;
    this.seed = seed;
    this.random = new Random(seed, 41);
    this.cluster = new Cluster(world, seed);
    this.keyPrefix = this.random.pick(['', 'app:']);
    this.hasWrappers = this.random.chance(0.3);
  }

  count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  check(property: string, holds: boolean, describeViolation: () => string): void {
    this.count(`checked: ${property}`);
    if (!holds) this.world.fail(property, describeViolation());
  }

  /** Whether no fault has affected any application since `sinceMs`, and none of them has ended. */
  isCalmSince(sinceMs: number): boolean {
    return this.applications.every((each) => (each.endedAtMs ?? sinceMs) < sinceMs || each.isCalmSince(sinceMs));
  }

  /** The value of a key in the cluster, which the checks read without a request. */
  peek(key: string): string | null {
    return this.cluster.items().get(this.keyPrefix + key)?.value ?? null;
  }

  /** A random, non-empty part of `all`. A run that uses few features repeats their interleavings more often. */
  someOf<Value>(all: readonly Value[], share = 0.5): Value[] {
    const some = all.filter(() => this.random.chance(share));
    return some.length > 0 ? some : [this.random.pick(all)];
  }
}

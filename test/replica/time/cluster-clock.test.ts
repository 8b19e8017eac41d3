import { beforeEach, describe, expect, it } from 'vitest';
import type { Logger } from '../../../src/base/logger.ts';
import { configurationOf } from '../../../src/raft/state/configuration.ts';
import type { Core, Leadership } from '../../../src/raft/state/core.ts';
import type { ReplicaMetrics } from '../../../src/replica/metrics.ts';
import { ClusterClock } from '../../../src/replica/time/cluster-clock.ts';
import { loopOf, newMetrics, partsOf } from '../support.ts';

const SELF = 1;
const START_MS = 1_000_000_000;
const HOUR_MS = 3_600_000;

let monotonicMs: number;
/** What the clock of each node is ahead of the true time. */
let ahead: Map<number, number>;
let warnings: (readonly [fields: object, message: string])[];
let core: Core;
let metrics: ReplicaMetrics;
let clusterClock: ClusterClock;

const trueMs = () => START_MS + monotonicMs;
const wallOf = (id: number) => trueMs() + (ahead.get(id) ?? 0);

function create(voters: readonly number[], timeMs = 0, leads = true): void {
  monotonicMs = 0;
  ahead = new Map();
  warnings = [];
  metrics = newMetrics();
  const warn: Logger['warn'] = (...line) => void warnings.push(line);
  const clock = { monotonicMs: () => monotonicMs, wallMs: () => wallOf(SELF), after: () => () => {}, endOfTurn() {} };
  const configurations = { current: configurationOf([...voters]) };
  core = { configurations, leading: leads ? {} : null } as unknown as Core;
  const parts = partsOf({
    nodeId: SELF,
    clock,
    metrics,
    logger: { debug() {}, info() {}, error() {}, warn },
    stateMachine: { timeMs },
  });
  clusterClock = new ClusterClock(parts, loopOf(core));
  clusterClock.leaderChanged();
}

function beat(peers: readonly number[], round = 1, term = 1): void {
  for (const to of peers) clusterClock.heartbeatSent({ to, term, round });
}

const reply = (from: number, wallMs: number, round = 1) => clusterClock.handleHeartbeatReply({ from, round, wallMs });

/** A heartbeat goes to the peers, who answer. The replies arrive after `lateMs`. */
function answer(peers: readonly number[] = [2, 3], lateMs = 0): void {
  const replies = peers.map((peer) => [peer, wallOf(peer)] as const);
  beat(peers);
  monotonicMs += lateMs;
  for (const [peer, wallMs] of replies) reply(peer, wallMs);
}

/** What the leader writes, less the true time. */
function offMs(): number {
  const nowMs = clusterClock.advance();
  if (nowMs === null) throw new Error('the time is unknown');
  return nowMs - trueMs();
}

/** A second passes, and then a heartbeat. The replies arrive after `lateMs`. */
function passSecond(peers?: readonly number[], lateMs?: number): void {
  monotonicMs += 1000;
  clusterClock.onTimer(monotonicMs);
  answer(peers, lateMs);
}

/** The machines sleep for an hour, in which their monotonic clocks stand still. */
function suspendAll(): void {
  for (const id of [1, 2, 3]) ahead.set(id, HOUR_MS);
  monotonicMs += 100;
}

/** So many seconds pass, with a heartbeat and an entry in each. */
function pass(seconds: number, peers?: readonly number[]): number {
  let off = 0;
  for (let i = 0; i < seconds; i++) {
    passSecond(peers);
    off = offMs();
  }
  return off;
}

describe('the round trip of a heartbeat', () => {
  beforeEach(() => create([1, 2, 3]));

  /** Node 2 answers at this time. Returns the last round trip that was measured. */
  function answered(round: number, atMs: number): number | undefined {
    monotonicMs = atMs;
    reply(2, trueMs(), round);
    return metrics.lastRoundTripMs.get(2);
  }

  it('is measured for one heartbeat at a time', () => {
    beat([2], 1);
    monotonicMs = 50;
    beat([2], 2);
    expect([answered(1, 70), answered(2, 80)]).toEqual([70, 70]);
    beat([2], 3);
    expect([answered(2, 81), answered(3, 85)]).toEqual([70, 5]);
  });

  it('is not measured if that was lost, and the next one is again', () => {
    beat([2], 1);
    beat([2], 2);
    expect(answered(2, 10)).toBeUndefined();
    beat([2], 3);
    expect(answered(3, 15)).toBe(5);
  });

  it('is awaited anew in each term', () => {
    beat([2], 1);
    monotonicMs = 100;
    beat([2], 2, 2);
    expect(answered(2, 103)).toBe(3);
  });
});

describe('the time of a leader', () => {
  beforeEach(() => create([1, 2, 3]));

  it('is that of the clocks, also if its own one is far off, or that of one follower', () => {
    expect(pass(3)).toBe(0);
    for (const [id, byMs] of [
      [SELF, 24 * HOUR_MS],
      [SELF, -24 * HOUR_MS],
      [2, 24 * HOUR_MS],
      [3, -24 * HOUR_MS],
    ] as const) {
      ahead = new Map([[id, byMs]]);
      expect(Math.abs(pass(3))).toBeLessThanOrEqual(1);
    }
  });

  it('is that of the majority with the very answer that shows it, so that nothing expires early', () => {
    ahead.set(SELF, -HOUR_MS);
    answer([2]);
    offMs();
    answer([3]);
    expect(offMs()).toBe(0);
  });

  it('is not ahead of every clock but one while a node is away', () => {
    ahead.set(SELF, HOUR_MS);
    expect(pass(3, [2])).toBe(0);
  });

  it('is not confirmed by a node that has been silent for long', () => {
    answer();
    // The clock of the leader gains 10 %, and node 3 is suspended.
    const gainPerSecondMs = 100;
    let aheadMs = 0;
    for (let second = 1; second <= 60; second++) {
      ahead.set(SELF, (ahead.get(SELF) ?? 0) + gainPerSecondMs);
      for (const peer of [2, 3]) ahead.set(peer, (ahead.get(peer) ?? 0) - gainPerSecondMs);
      aheadMs = pass(1, [2]) - (ahead.get(2) ?? 0);
    }
    // They part by twice as much, and are compared every second.
    expect(Math.abs(aheadMs)).toBeLessThanOrEqual(2 * gainPerSecondMs);
  });

  it('passes at half the speed while that of the log is ahead of the clocks', () => {
    create([1, 2, 3], START_MS + HOUR_MS);
    answer();
    expect(pass(60)).toBe(HOUR_MS - 30_000);
  });

  it('is that of its own clock at once if it is the only voter', () => {
    for (const timeMs of [0, START_MS]) {
      create([SELF], timeMs);
      monotonicMs += 2000;
      expect(offMs()).toBe(0);
      ahead.set(SELF, HOUR_MS);
      expect(offMs()).toBe(HOUR_MS);
    }
  });

  it('is unknown until a majority of the clocks is known', () => {
    for (const timeMs of [0, START_MS - 5000]) {
      create([1, 2, 3], timeMs);
      ahead.set(SELF, HOUR_MS);
      for (; monotonicMs < 3000; monotonicMs += 10) clusterClock.onTimer(monotonicMs);
      expect(clusterClock.advance()).toBeNull();
      answer([2]);
      expect(offMs()).toBe(0);
    }
  });

  it('is known with the first replies after an election, though its clock was set while it followed', () => {
    create([1, 2, 3], 0, false);
    for (; monotonicMs < 3000; monotonicMs += 10) {
      ahead.set(SELF, monotonicMs * 2);
      clusterClock.onTimer(monotonicMs);
    }
    core.leading = {} as Leadership;
    beat([2]);
    monotonicMs += 1;
    clusterClock.leaderChanged();
    reply(2, trueMs());
    expect(offMs()).toBe(0);
  });

  it('is known from replies that took a second, and no longer', () => {
    answer([2], 1001);
    expect(clusterClock.advance()).toBeNull();
    answer([2], 1000);
    expect(offMs()).toBe(0);
  });

  it('does not depend on how long the replies were on their way', () => {
    for (const lateMs of [0, 400, 5, 900]) {
      passSecond([2, 3], lateMs);
      expect(offMs()).toBe(0);
    }
  });
});

describe('a leader that wakes from a long pause', () => {
  beforeEach(() => {
    create([1, 2, 3]);
    pass(3);
  });

  it('has no time until a majority has told it again, because its own clock may have drifted', () => {
    monotonicMs += HOUR_MS;
    ahead.set(SELF, 60_000);
    expect(clusterClock.advance()).toBeNull();
    answer([2]);
    expect(offMs()).toBe(0);
  });

  it('does not believe what had been on its way before', () => {
    passSecond([2, 3], HOUR_MS);
    expect(clusterClock.advance()).toBeNull();
    answer([3]);
    expect(offMs()).toBe(0);
  });

  it('does not take for the present time what had waited for some seconds', () => {
    passSecond([2, 3], 5000);
    clusterClock.onTimer(monotonicMs);
    monotonicMs += 1000;
    expect(offMs()).toBe(0);
  });

  it('notices it by its other clock if the monotonic clock stood still with the machine', () => {
    suspendAll();
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });

  it('does not believe what was on its way while the monotonic clock stood still', () => {
    const beforeMs = trueMs();
    beat([2, 3]);
    suspendAll();
    // One reply is read before anything else happens, the other one when the jump was noticed.
    reply(2, beforeMs);
    expect(clusterClock.advance()).toBeNull();
    reply(3, beforeMs);
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });

  it('does not go by what it knew before if it is elected then', () => {
    suspendAll();
    clusterClock.leaderChanged();
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });
});

describe('a clock that is off', () => {
  it('is warned of once, by the name of its node', () => {
    create([1, 2, 3]);
    ahead.set(3, -90_000);
    pass(10);
    const fields = expect.objectContaining({ code: 'CLOCK_WRONG', peer: 3, aheadMs: -90_000 });
    expect(warnings).toEqual([[fields, 'the clock of node 3 is 90.0 s behind those of a majority']]);
  });

  it('is not told from the right one while only these two are known', () => {
    create([1, 2, 3]);
    ahead.set(2, -90_000);
    pass(2, [2]);
    expect(clusterClock.skewWarnings).toEqual([
      'the clock of node 1 is 90.0 s ahead of that of node 2; either may be wrong',
    ]);
  });

  it('is in the status until it is right', () => {
    create([1, 2, 3]);
    ahead.set(3, -90_000);
    pass(2);
    expect(clusterClock.skewWarnings).toEqual(['the clock of node 3 is 90.0 s behind those of a majority']);
    ahead.clear();
    pass(2);
    expect(clusterClock.skewWarnings).toEqual([]);
  });
});

import { beforeEach, describe, expect, it } from 'vitest';
import type { Logger } from '../../../src/base/logger.ts';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import type { Core, Leadership } from '../../../src/raft/state/core.ts';
import type { ReplicaMetrics } from '../../../src/replica/metrics.ts';
import { ClusterClock } from '../../../src/replica/time/cluster-clock.ts';
import { contextOf, loopOf, newMetrics } from '../support.ts';

const SELF = 1;
const START_MS = 1_000_000_000;
const HOUR_MS = 3_600_000;

let monotonicMs: number;
/** How far each node's clock is ahead of the true time. */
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
  const clock = {
    monotonicMs: () => monotonicMs,
    wallMs: () => wallOf(SELF),
    after: () => () => {},
    endOfIteration() {},
  };
  const configurations = { current: createVoterConfiguration([...voters]) };
  core = { configurations, leading: leads ? {} : null } as unknown as Core;
  const context = contextOf({
    nodeId: SELF,
    clock,
    metrics,
    logger: { debug() {}, info() {}, error() {}, warn },
    stateMachine: { timeMs },
  });
  clusterClock = new ClusterClock(context, loopOf(core));
  clusterClock.onLeaderChanged();
}

function beat(peers: readonly number[], round = 1, term = 1): void {
  for (const to of peers) clusterClock.onHeartbeatSent({ to, term, round });
}

const reply = (from: number, wallMs: number, round = 1) => clusterClock.handleHeartbeatReply({ from, round, wallMs });

/** Sends a heartbeat to the peers, whose responses arrive after `lateMs`. */
function answer(peers: readonly number[] = [2, 3], lateMs = 0): void {
  const replies = peers.map((peer) => [peer, wallOf(peer)] as const);
  beat(peers);
  monotonicMs += lateMs;
  for (const [peer, wallMs] of replies) reply(peer, wallMs);
}

/** Returns the leader's cluster time minus the true time. */
function offMs(): number {
  const nowMs = clusterClock.advance();
  if (nowMs === null) throw new Error('the time is unknown');
  return nowMs - trueMs();
}

/** Advances one second and then sends a heartbeat, whose responses arrive after `lateMs`. */
function passSecond(peers?: readonly number[], lateMs?: number): void {
  monotonicMs += 1000;
  clusterClock.onTimer(monotonicMs);
  answer(peers, lateMs);
}

/** Suspends all machines for an hour, during which their monotonic clocks stop. */
function suspendAll(): void {
  for (const id of [1, 2, 3]) ahead.set(id, HOUR_MS);
  monotonicMs += 100;
}

/** Advances by `seconds`, with a heartbeat and an entry every second. */
function pass(seconds: number, peers?: readonly number[]): number {
  let off = 0;
  for (let i = 0; i < seconds; i++) {
    passSecond(peers);
    off = offMs();
  }
  return off;
}

describe('the heartbeat round-trip time', () => {
  beforeEach(() => create([1, 2, 3]));

  /** Delivers node 2's response at `atMs` and returns the last measured round-trip time. */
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

  it('is not measured for a lost heartbeat, but is for the next', () => {
    beat([2], 1);
    beat([2], 2);
    expect(answered(2, 10)).toBeUndefined();
    beat([2], 3);
    expect(answered(3, 15)).toBe(5);
  });

  it('is measured afresh in each term', () => {
    beat([2], 1);
    monotonicMs = 100;
    beat([2], 2, 2);
    expect(answered(2, 103)).toBe(3);
  });
});

describe('the cluster time of a leader', () => {
  beforeEach(() => create([1, 2, 3]));

  it('follows the majority even if its own clock or that of one follower is far off', () => {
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

  it('switches to the majority on the first response that shows skew, so that nothing expires early', () => {
    ahead.set(SELF, -HOUR_MS);
    answer([2]);
    offMs();
    answer([3]);
    expect(offMs()).toBe(0);
  });

  it('is not ahead of all clocks but one while a node is offline', () => {
    ahead.set(SELF, HOUR_MS);
    expect(pass(3, [2])).toBe(0);
  });

  it('ignores the sample of a node that has been silent for a long time', () => {
    answer();
    // The clock of the leader gains 10 %, and node 3 is suspended.
    const gainPerSecondMs = 100;
    let aheadMs = 0;
    for (let second = 1; second <= 60; second++) {
      ahead.set(SELF, (ahead.get(SELF) ?? 0) + gainPerSecondMs);
      for (const peer of [2, 3]) ahead.set(peer, (ahead.get(peer) ?? 0) - gainPerSecondMs);
      aheadMs = pass(1, [2]) - (ahead.get(2) ?? 0);
    }
    // The clocks drift apart at twice that rate and are compared every second.
    expect(Math.abs(aheadMs)).toBeLessThanOrEqual(2 * gainPerSecondMs);
  });

  it('advances at half speed while the log is ahead of the clocks', () => {
    create([1, 2, 3], START_MS + HOUR_MS);
    answer();
    expect(pass(60)).toBe(HOUR_MS - 30_000);
  });

  it('comes from its own clock immediately if it is the only voter', () => {
    for (const timeMs of [0, START_MS]) {
      create([SELF], timeMs);
      monotonicMs += 2000;
      expect(offMs()).toBe(0);
      ahead.set(SELF, HOUR_MS);
      expect(offMs()).toBe(HOUR_MS);
    }
  });

  it('is unknown until it has samples from a majority', () => {
    for (const timeMs of [0, START_MS - 5000]) {
      create([1, 2, 3], timeMs);
      ahead.set(SELF, HOUR_MS);
      for (; monotonicMs < 3000; monotonicMs += 10) clusterClock.onTimer(monotonicMs);
      expect(clusterClock.advance()).toBeNull();
      answer([2]);
      expect(offMs()).toBe(0);
    }
  });

  it('is known from the first responses after an election, even if its clock was set while it was a follower', () => {
    create([1, 2, 3], 0, false);
    for (; monotonicMs < 3000; monotonicMs += 10) {
      ahead.set(SELF, monotonicMs * 2);
      clusterClock.onTimer(monotonicMs);
    }
    core.leading = {} as Leadership;
    beat([2]);
    monotonicMs += 1;
    clusterClock.onLeaderChanged();
    reply(2, trueMs());
    expect(offMs()).toBe(0);
  });

  it('is known from responses that take up to a second, but no longer', () => {
    answer([2], 1001);
    expect(clusterClock.advance()).toBeNull();
    answer([2], 1000);
    expect(offMs()).toBe(0);
  });

  it('does not depend on the network delay of the responses', () => {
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

  it('has no cluster time until a majority responds again, because its own clock may have drifted', () => {
    monotonicMs += HOUR_MS;
    ahead.set(SELF, 60_000);
    expect(clusterClock.advance()).toBeNull();
    answer([2]);
    expect(offMs()).toBe(0);
  });

  it('ignores responses that were in flight before the pause', () => {
    passSecond([2, 3], HOUR_MS);
    expect(clusterClock.advance()).toBeNull();
    answer([3]);
    expect(offMs()).toBe(0);
  });

  it('does not treat a response delayed by several seconds as current', () => {
    passSecond([2, 3], 5000);
    clusterClock.onTimer(monotonicMs);
    monotonicMs += 1000;
    expect(offMs()).toBe(0);
  });

  it('detects the pause from its wall clock if the monotonic clock stopped with the machine', () => {
    suspendAll();
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });

  it('ignores responses that were in flight while the monotonic clock was stopped', () => {
    const beforeMs = trueMs();
    beat([2, 3]);
    suspendAll();
    // One response is read immediately, and the other after the jump has been detected.
    reply(2, beforeMs);
    expect(clusterClock.advance()).toBeNull();
    reply(3, beforeMs);
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });

  it('does not use its old samples if it is elected afterward', () => {
    suspendAll();
    clusterClock.onLeaderChanged();
    expect(clusterClock.advance()).toBeNull();
    answer();
    expect(offMs()).toBe(HOUR_MS);
  });
});

describe('a skewed clock', () => {
  it('causes one warning, which names its node', () => {
    create([1, 2, 3]);
    ahead.set(3, -90_000);
    pass(10);
    const fields = expect.objectContaining({ code: 'CLOCK_WRONG', peer: 3, aheadMs: -90_000 });
    expect(warnings).toEqual([[fields, 'the clock of node 3 is 90.0 s behind those of a majority']]);
  });

  it('cannot be distinguished from the correct clock while only those two are known', () => {
    create([1, 2, 3]);
    ahead.set(2, -90_000);
    pass(2, [2]);
    expect(clusterClock.skewWarnings).toEqual([
      'the clock of node 1 is 90.0 s ahead of that of node 2; either may be wrong',
    ]);
  });

  it('appears in the status until it is corrected', () => {
    create([1, 2, 3]);
    ahead.set(3, -90_000);
    pass(2);
    expect(clusterClock.skewWarnings).toEqual(['the clock of node 3 is 90.0 s behind those of a majority']);
    ahead.clear();
    pass(2);
    expect(clusterClock.skewWarnings).toEqual([]);
  });
});

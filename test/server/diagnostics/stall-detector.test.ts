import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import {
  CHECK_INTERVAL_MS,
  RECENT_STALLS_MAX,
  STALL_MS_MIN,
  StallDetector,
} from '../../../src/server/diagnostics/stall-detector.ts';
import { createManualClock } from '../../support/manual-clock.ts';

function setUp() {
  const time = createManualClock();
  /** Time that has passed without giving timers a chance to fire, and CPU time. */
  const spent = { ms: 0, cpuMs: 0 };
  const warnings: string[] = [];
  const detector = new StallDetector({
    clock: { ...time.clock, monotonicMs: () => time.clock.monotonicMs() + spent.ms },
    logger: { ...silentLogger, warn: (_, message) => warnings.push(message) },
    cpuMs: () => spent.cpuMs,
  });
  detector.start();
  return { time, spent, warnings, detector };
}

describe('the stall detector', () => {
  it('logs and counts a paused process', () => {
    const { time, warnings, detector } = setUp();
    time.advance(900);
    expect(warnings).toEqual(['the node stalled for 900 ms: the process was paused, swapped out or starved of CPU']);
    expect(detector).toMatchObject({ count: 1, totalMs: 900, recent: [{ atMs: 0, durationMs: 900, cpuMs: 0 }] });
  });

  it('recognizes a blocked event loop by its CPU time', () => {
    const { time, spent, warnings } = setUp();
    spent.cpuMs = 580;
    time.advance(600);
    expect(warnings).toEqual(['the node stalled for 600 ms: garbage collection or other work blocked the event loop']);
  });

  it('reports a stall once if a request notices it before the timer does', () => {
    const { time, spent, detector } = setUp();
    spent.ms = 900;
    detector.check();
    time.advance(CHECK_INTERVAL_MS);
    expect(detector).toMatchObject({ count: 1, totalMs: 900 });
  });

  it('remembers a long stall for ten minutes, however many short ones follow', () => {
    const { time, detector } = setUp();
    const durations = () => detector.longest.map(({ durationMs }) => durationMs);
    for (const ms of [20_000, ...Array(100).fill(500), 400]) time.advance(ms);
    expect(durations()).toEqual([20_000, ...Array(8).fill(500), 400]);
    for (let i = 0; i < 1200; i++) time.advance(500);
    expect(durations()).not.toContain(20_000);
  });

  it('ignores an idle node and short delays', () => {
    const { time, detector } = setUp();
    for (let i = 0; i < 100; i++) time.advance(CHECK_INTERVAL_MS);
    time.advance(CHECK_INTERVAL_MS + STALL_MS_MIN - 1);
    expect(detector.count).toBe(0);
  });

  it('ignores a late timer while the node keeps serving requests', () => {
    const { time, spent, detector } = setUp();
    for (; spent.ms < 2000; spent.ms += 10) detector.check();
    time.advance(CHECK_INTERVAL_MS);
    expect(detector.count).toBe(0);
  });

  it('keeps a bounded list of stalls, and detects none after it has stopped', () => {
    const { time, detector } = setUp();
    for (let i = 0; i < 30; i++) time.advance(1000);
    detector.stop();
    time.advance(1000);
    detector.check();
    expect([detector.count, detector.recent.length, time.pending()]).toEqual([30, RECENT_STALLS_MAX, 0]);
  });
});

import { beforeEach, describe, expect, it } from 'vitest';
import { type Input, NO_NODE } from '../../src/raft/state/types.ts';
import { NEVER } from '../../src/replica/component.ts';
import { NodeLoop, type StopReason } from '../../src/replica/node-loop.ts';
import { raftOf } from './cores.ts';
import { contextOf, ManualClock, microtasks } from './support.ts';

const TICK_MS = 10;

describe('the node loop', () => {
  let clock: ManualClock;
  let events: string[];
  let fatal: unknown[];
  let loop: NodeLoop;
  let failure: Error | null;
  /** Called when the handler is notified of an input's effects. */
  let effectOf: (input: Input) => void;
  /** The inputs that the handler has not been notified of yet, and the number of steps whose messages it has sent. */
  let stepped: Input[];
  let sent: number;
  let onApply: () => void;
  let deadlineMs: () => number;
  /** How many iterations to request after the first. */
  let turnsWanted: number;
  let mayAct: boolean;
  /** How long the timer handler takes. */
  let tickTakesMs: number;

  /** Node 2 follows node 1, which sends a heartbeat every 3 ticks. */
  const heartbeat = { kind: 'heartbeat', term: 4, round: 1, commitIndex: 0 } as const;
  const hearLeader = () => {
    const message = { ...heartbeat, from: 1, to: 2, directoryId: 0, clusterFull: false };
    loop.run(() => loop.step({ kind: 'receive', message }));
  };
  /** The number of ticks delivered to the core, as of the last call to `ticks`. */
  let counted: number;
  const ticks = () => {
    const count = loop.core.now - counted;
    counted += count;
    return count;
  };

  beforeEach(() => {
    clock = new ManualClock();
    events = [];
    stepped = [];
    sent = 0;
    counted = 0;
    fatal = [];
    failure = null;
    effectOf = () => {};
    deadlineMs = () => NEVER;
    turnsWanted = 0;
    onApply = () => {};
    mayAct = true;
    tickTakesMs = 0;
    const context = contextOf({
      clock: clock.forProcess(() => true),
      timing: { tickMs: TICK_MS },
      mayAct: () => mayAct,
      onFatal: (error: unknown) => fatal.push(error),
    });
    const handler = {
      sendAndPersist: () => void sent++,
      notify() {
        const input = stepped.shift() ?? expect.unreachable();
        events.push(input.kind);
        if (failure !== null) throw failure;
        effectOf(input);
      },
      onTimer() {
        events.push('looked after');
        clock.nowMs += tickTakesMs;
      },
      deadlineMs: () => deadlineMs(),
      onIterationEnd() {
        events.push('end of turn');
        if (turnsWanted-- > 0) loop.scheduleIterationEnd();
      },
      applyCommitted: () => onApply(),
      beforeStop: () => events.push('before end'),
      failAll: ({ kind }: StopReason) => events.push(`refuse all: ${kind}`),
    };
    loop = new NodeLoop(raftOf(2), context, () => handler);
    loop.observers.push({ afterStep: (input) => stepped.push(input) });
  });

  it('steps the core and executes the effects', () => {
    loop.run(() => loop.step({ kind: 'linkUp', peer: 3 }));
    loop.run(() => loop.step({ kind: 'diskFull', full: true }));
    expect([events, loop.core.diskFull, loop.core.leader]).toEqual([['linkUp', 'diskFull'], true, NO_NODE]);
  });

  it('notifies of steps in order, after the action and the previous notification have finished', () => {
    const log: string[] = [];
    const followers = new Map([
      [1, [2, 3]],
      [2, [4]],
    ]);
    effectOf = (input) => {
      if (input.kind !== 'read') return;
      log.push(`begin ${input.id}`);
      for (const id of followers.get(input.id) ?? []) loop.step({ kind: 'read', id });
      log.push(`end ${input.id}`);
    };
    loop.run(() => {
      loop.step({ kind: 'read', id: 1 });
      log.push('action done');
    });
    expect(log).toEqual(['action done', ...[1, 2, 3, 4].flatMap((id) => [`begin ${id}`, `end ${id}`])]);
  });

  it('applies entries after all notifications, and notifies of the resulting steps', () => {
    onApply = () => {
      if (!events.includes('apply')) loop.step({ kind: 'linkLost', peer: 3 });
      events.push('apply');
    };
    loop.run(() => {
      loop.step({ kind: 'linkUp', peer: 3 });
      loop.step({ kind: 'diskFull', full: true });
    });
    expect(events).toEqual(['linkUp', 'diskFull', 'apply', 'linkLost', 'apply']);
  });

  it('times out pending requests even while it may not act', async () => {
    const outcome = loop.pendingRequests.wait({ poll: () => undefined, timeoutMs: 100, onAbort: (why) => why });
    mayAct = false;
    clock.moveTo(clock.nowMs + 100);
    expect(await Promise.race([outcome, microtasks()])).toBe('TIMEOUT');
  });

  it('immediately aborts a request made after it has stopped', async () => {
    loop.stop({ kind: 'stopping' });
    expect(await loop.pendingRequests.wait({ poll: () => undefined, timeoutMs: 60_000, onAbort: (why) => why })).toBe(
      'STOPPING',
    );
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('stops notifying and stepping once a component has stopped it', () => {
    effectOf = () => {
      loop.step({ kind: 'linkUp', peer: 3 });
      loop.stop({ kind: 'stopping' });
      loop.step({ kind: 'diskFull', full: false });
    };
    loop.run(() => loop.step({ kind: 'diskFull', full: true }));
    expect([events, loop.core.diskFull]).toEqual([['diskFull', 'before end', 'refuse all: stopping'], true]);
  });

  it('skips an action if a preceding tick has stopped the loop', () => {
    effectOf = () => loop.stop({ kind: 'failed' });
    clock.nowMs += TICK_MS;
    loop.run(() => events.push('not reached'));
    expect(events).toEqual(['tick', 'refuse all: failed']);
  });

  it('runs no nested action inside the action that stopped it', () => {
    loop.run(() => {
      loop.stop({ kind: 'failed' });
      loop.run(() => events.push('not reached'));
    });
    expect(events).toEqual(['refuse all: failed']);
  });

  it('returns the effects of a step', () => {
    loop.run(() => events.push(`refused: ${loop.step({ kind: 'raiseLevel', level: 5 }).proposalRefused}`));
    expect(events).toEqual(['refused: true', 'raiseLevel']);
  });

  it('delivers the result of background work in an action', async () => {
    await loop.runInBackground(Promise.resolve(true), (full) => loop.step({ kind: 'diskFull', full }));
    expect(loop.core.diskFull).toBe(true);
  });

  it('stops if background work fails', async () => {
    await loop.runInBackground(Promise.reject(new Error('no disk')), () => events.push('not reached'));
    expect(loop.stopReason).toEqual({ kind: 'failed' });
    expect(events).not.toContain('not reached');
  });

  it('reports when background work has finished after a stop, and discards the results', async () => {
    let finish = () => {};
    void loop.runInBackground(
      new Promise<void>((resolve) => {
        finish = resolve;
      }),
      () => events.push('not reached'),
    );
    loop.stop({ kind: 'failed' });
    const done = loop.whenBackgroundDone().then(() => events.push('done'));
    await microtasks();
    events.push('finishes');
    finish();
    await done;
    expect(events).toEqual(['refuse all: failed', 'finishes', 'done']);
  });

  it('has updated the core, sent messages and started writes when a step returns, but has notified no component', () => {
    loop.run(() => {
      loop.step({ kind: 'diskFull', full: true });
      events.push(`full: ${loop.core.diskFull}, sent: ${sent}`);
    });
    expect(events).toEqual(['full: true, sent: 1', 'diskFull']);
  });

  it('leaves no timers behind after a failure, including those of pending requests', async () => {
    const outcome = loop.pendingRequests.wait({ poll: () => undefined, timeoutMs: 60_000, onAbort: () => 'unknown' });
    loop.fail(new Error('a fault'));
    expect([await outcome, clock.nextTimerMs()]).toEqual(['unknown', Number.POSITIVE_INFINITY]);
  });

  it('delivers ticks as time passes', () => {
    clock.moveTo(clock.nowMs + TICK_MS);
    clock.moveTo(clock.nowMs + 2 * TICK_MS);
    expect(events).toEqual(['tick', 'looked after', 'tick', 'tick', 'looked after']);
  });

  it('counts a process pause as only a few ticks', () => {
    clock.moveTo(clock.nowMs + 1000 * TICK_MS);
    expect(ticks()).toBe(5);
    clock.moveTo(clock.nowMs + TICK_MS);
    expect(ticks()).toBe(1);
  });

  it('counts all busy time, even when other events delay its timer', () => {
    ticks();
    const beganMs = clock.nowMs;
    while (clock.nowMs < beganMs + 100 * TICK_MS) {
      clock.nowMs += TICK_MS / 4;
      loop.run(() => {});
    }
    expect(ticks()).toBe(100);
  });

  it('sleeps while idle until the election timeout could have expired', () => {
    clock.moveTo(clock.nowMs + TICK_MS);
    expect(clock.nextTimerMs()).toBe(clock.nowMs + TICK_MS);
    hearLeader();
    clock.moveTo(clock.nowMs + TICK_MS);
    const sleepMs = clock.nextTimerMs() - clock.nowMs;
    expect(sleepMs).toBe((loop.core.electionTimeout - 1) * TICK_MS);
    clock.moveTo(clock.nowMs + 3 * TICK_MS);
    hearLeader();
    clock.moveTo(clock.nextTimerMs());
    expect(ticks()).toBe(2 + sleepMs / TICK_MS);
    expect(loop.core.role).toBe('follower');
  });

  it('does not mistake a process pause during its sleep for a silent leader', () => {
    hearLeader();
    clock.moveTo(clock.nowMs + TICK_MS);
    ticks();
    clock.moveTo(clock.nowMs + 1000 * TICK_MS);
    expect([ticks(), loop.core.role]).toEqual([5, 'follower']);
  });

  it('campaigns as early as if it had not slept', () => {
    hearLeader();
    const heardMs = clock.nowMs;
    const { electionTimeout } = loop.core;
    while (loop.core.role === 'follower') clock.moveTo(clock.nextTimerMs());
    expect(clock.nowMs - heardMs).toBe(electionTimeout * TICK_MS);
  });

  it('does not mistake its own work before sleeping for a process pause', () => {
    hearLeader();
    tickTakesMs = 4 * TICK_MS;
    clock.moveTo(clock.nowMs + TICK_MS);
    tickTakesMs = 0;
    const heardMs = clock.nowMs - 5 * TICK_MS;
    while (loop.core.role === 'follower') clock.moveTo(clock.nextTimerMs());
    expect(clock.nowMs - heardMs).toBeLessThanOrEqual((loop.core.electionTimeout + 5) * TICK_MS);
  });

  it('delivers the ticks that it slept through before any other input', () => {
    hearLeader();
    clock.moveTo(clock.nowMs + TICK_MS);
    ticks();
    events = [];
    clock.moveTo(clock.nowMs + 2 * TICK_MS);
    hearLeader();
    expect([events, ticks()]).toEqual([['tick', 'tick', 'receive'], 2]);
    expect(loop.core.timerStartedAt).toBe(loop.core.now);
  });

  it('wakes at a component deadline, or earlier if the core needs a tick', () => {
    hearLeader();
    clock.moveTo(clock.nowMs + TICK_MS);
    const atMs = clock.nowMs + 33;
    deadlineMs = () => atMs;
    loop.run(() => {});
    expect(clock.nextTimerMs()).toBe(atMs);
    // Losing the leader brings the next election forward.
    loop.run(() => loop.step({ kind: 'linkLost', peer: 1 }));
    expect(clock.nextTimerMs()).toBe(clock.nowMs + TICK_MS);
  });

  it('does not keep postponing its timer once a deadline has passed', () => {
    deadlineMs = () => 0;
    const atMs = clock.nowMs + 1;
    for (let i = 0; i < 8; i++) {
      loop.run(() => {});
      clock.nowMs += 0.25;
    }
    expect(clock.nextTimerMs()).toBe(atMs);
  });

  it('signals the end of every active iteration, and of further ones on request', () => {
    turnsWanted = 2;
    loop.run(() => {});
    loop.run(() => {});
    while (clock.endTurns());
    expect(events).toEqual(['end of turn', 'end of turn', 'end of turn']);
  });

  it('signals the end of an iteration once, however often it is requested', () => {
    loop.scheduleIterationEnd();
    loop.scheduleIterationEnd();
    expect(events).toEqual([]);
    clock.endTurns();
    loop.scheduleIterationEnd();
    clock.endTurns();
    expect(events).toEqual(['end of turn', 'end of turn']);
  });

  it('reports an error once and then only rejects requests', () => {
    failure = new Error('broken');
    loop.scheduleIterationEnd();
    loop.run(() => {
      loop.step({ kind: 'linkUp', peer: 3 });
      loop.step({ kind: 'diskFull', full: true });
    });
    loop.run(() => events.push('run after the error'));
    loop.fail(new Error('another'));
    loop.stop({ kind: 'stopping' });
    clock.moveTo(clock.nowMs + 10 * TICK_MS);
    clock.endTurns();
    expect(events).toEqual(['linkUp', 'refuse all: failed', 'refuse all: failed']);
    expect([fatal, loop.stopReason?.kind]).toEqual([[failure], 'failed']);
  });

  it('polls pending requests after an action and its nested actions have finished', () => {
    const seen: string[][] = [];
    const find = () => {
      seen.push([...events]);
      return undefined;
    };
    void loop.pendingRequests.wait({ poll: find, timeoutMs: 1000, onAbort: () => true });
    loop.run(() => {
      loop.run(() => events.push('inner'));
      events.push('outer');
    });
    expect(seen).toEqual([[], ['inner', 'outer']]);
  });

  it('aborts a step if a nested action throws', () => {
    const error = new Error('broken');
    loop.run(() => {
      loop.run(() => {
        throw error;
      });
      events.push('not reached');
    });
    expect([events, fatal]).toEqual([['refuse all: failed'], [error]]);
  });

  it('accepts inputs only inside an action', () => {
    const enqueue = () => loop.step({ kind: 'linkUp', peer: 3 });
    expect(enqueue).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
    loop.run(enqueue);
    expect(enqueue).toThrow('linkUp');
    expect([events, fatal, loop.stopReason]).toEqual([['linkUp'], [], null]);
  });

  it('does nothing once another process may have taken over', () => {
    loop.scheduleIterationEnd();
    mayAct = false;
    loop.run(() => events.push('a frame'));
    clock.moveTo(clock.nowMs + 10 * TICK_MS);
    clock.endTurns();
    expect([events, fatal]).toEqual([[], []]);
  });

  it('rejects all current and later requests after stopping, and aborts background work', async () => {
    await loop.waitForTimeSlice();
    loop.stop({ kind: 'outOfService', reason: 'another state' });
    loop.stop({ kind: 'stopping' });
    expect(events.splice(0)).toEqual(['before end', 'refuse all: outOfService']);
    await expect(loop.waitForTimeSlice()).rejects.toThrow('stopped');
    loop.run(() => events.push('run after the end'));
    clock.moveTo(clock.nowMs + 10 * TICK_MS);
    loop.scheduleIterationEnd();
    clock.endTurns();
    expect([events, fatal]).toEqual([['refuse all: outOfService'], []]);
  });
});

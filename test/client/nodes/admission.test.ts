import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Admission } from '../../../src/client/nodes/admission.ts';
import { createConnectedNetwork } from './fake-network.ts';

/** The simulator's values are too small for this rule. */
it('keeps most of a burst of large writes in the client until the node answers', async () => {
  const { nodes, sender, run, timeOf } = await createConnectedNetwork({ roundTripMs: 20 });
  const request = Buffer.from(`touch ${'x'.repeat(1024 * 1024)}`);
  const before = nodes[0].requests.length;
  const burst = Promise.all(Array.from({ length: 20 }, (_, i) => sender.send([`${i}`], request, 'once')));
  await run(10);
  expect(nodes[0].requests.length - before).toBeLessThan(6);
  expect(await timeOf(burst)).toBeLessThan(50);
});

/** A response is late after 100 ms in a queue. */
const TIMEOUT_MS = 800;
const CALL_BYTES = 100;

function loadOf(bytesInFlight: number, priorityBytesInFlight = 0) {
  return {
    bytesInFlight,
    requestsInFlight: bytesInFlight / CALL_BYTES,
    priorityBytesInFlight,
    priorityRequestsInFlight: 0,
  };
}

/** Events happen in the order of the method calls, and queries at the time of the last one. */
class Timeline {
  readonly #admission = new Admission(TIMEOUT_MS);
  #nowMs = 0;

  wait(ms: number): this {
    this.#nowMs += ms;
    return this;
  }

  /** By default, the request was sent after the previous response. */
  respond(responseMs: number, bytesAhead = 0, afterMs = responseMs): this {
    this.wait(afterMs);
    const call = { sentAtMs: this.#nowMs - responseMs, bytesAhead, byteLength: CALL_BYTES };
    this.#admission.recordResponse(call, this.#nowMs);
    return this;
  }

  expire(): this {
    this.#admission.recordExpiry(this.#nowMs);
    return this;
  }

  reject(bytesInFlight: number): this {
    this.#admission.recordRejection({ bytesInFlight }, this.#nowMs);
    return this;
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  emptyQueue(bytesInFlight: number): this {
    this.#admission.recordEmptyQueue({ bytesInFlight });
    return this;
  }

  isOpen(bytesInFlight = CALL_BYTES): boolean {
    return this.#admission.isOpen({ bytesInFlight }, this.#nowMs);
  }

  judge(leftMs: number, bytesInFlight: number, skipsQueue = false, byteLength = CALL_BYTES): string {
    const call = {
      deadlineMs: this.#nowMs + leftMs,
      byteLength,
      priority: skipsQueue ? 'urgent' : 'ordinary',
    } as const;
    return this.#admission.judge(call, loadOf(bytesInFlight), this.#nowMs);
  }

  judgeNewLock(leftMs: number, load = loadOf(0)): string {
    const call = { deadlineMs: this.#nowMs + leftMs, byteLength: CALL_BYTES, priority: 'reserved' } as const;
    return this.#admission.judge(call, load, this.#nowMs);
  }

  isClogged(leftMs: number, bytesInFlight: number): boolean {
    return this.#admission.isClogged({ bytesInFlight, lastDeadlineMs: this.#nowMs + leftMs }, this.#nowMs);
  }
}

const steady = (ms = 20) => new Timeline().respond(ms).respond(ms);
const late = () => steady().respond(100, 400).respond(200, 900);
const draining = () => late().respond(100, 400);
const overloaded = () => steady().expire();

describe('a new call', () => {
  it.each([
    ['before any response', new Timeline()],
    ['while responses are on time', steady().respond(120, 900)],
    ['once responses are on time again', draining()],
    ['once a late connection is idle', late().emptyQueue(0)],
    ['if a slow response had nothing ahead of it', steady().respond(100).respond(200)],
    ['after a pause', steady().respond(300, 900)],
    ['after two pauses that are a timeout apart', steady().respond(300, 900).wait(800).respond(500, 900)],
    ['if a call expired while no responses came', steady().wait(701).expire()],
    ['if a call expired just after a pause', steady().respond(300).wait(99).expire()],
    ['one timeout after the last expiry', overloaded().wait(TIMEOUT_MS)],
    ['if a rejection has found the connection idle', overloaded().wait(500).reject(0).wait(300)],
  ])('is sent at once %s', (_, timeline) => expect(timeline.isOpen()).toBe(true));

  it.each([
    ['after a late response', late()],
    ['while a late connection is busy', late().emptyQueue(CALL_BYTES)],
    ['if a request after a pause is much slower still', steady().respond(300, 900).respond(500, 900)],
    ['if the requests in a pause also queued', steady().respond(300, 100).respond(380, 200, 80).respond(460, 300, 80)],
    [
      'if responses are late for a link that has become faster',
      steady(90).respond(20, 100).respond(100, 400).respond(150, 900),
    ],
    ['if a call expired although responses came', steady().wait(700).expire()],
    ['if a call expired well after a pause', steady().respond(300).wait(100).expire()],
    ['until one timeout after the last expiry', overloaded().wait(500).expire().wait(799)],
    ['until one timeout after a rejection on a busy connection', overloaded().wait(500).reject(1).wait(799)],
    ['if each request of a burst takes long', steady().respond(200, 100).respond(400, 200, 200).respond(600, 300, 200)],
    [
      'if the responses to one burst are still arriving a timeout later',
      steady().respond(700, 100).respond(1_300, 200, 600).respond(1_900, 300, 600),
    ],
  ])('joins the queue %s', (_, timeline) => expect(timeline.isOpen()).toBe(false));
});

describe('a queued call', () => {
  it.each([
    ['the time for the bytes in flight and its own', steady(), 900, 200],
    ['half as much again after a late response', late(), 900, 300],
    ['half as much again while the queue drains', draining().respond(100, 400), 900, 300],
    ['half as much again in an overload', steady().respond(100, 400).expire(), 900, 300],
    ['no margin once the queue has been empty', draining().emptyQueue(900), 900, 200],
    ['at least a round trip', steady().respond(40, 9_900).respond(40, 9_900), 100, 20],
    ['no time for a pause that has passed', steady().respond(300, 9_900), 100, 20],
  ])('waits unless it has %s', (_, timeline, bytes, neededMs) => {
    expect([timeline.judge(neededMs - 1, bytes), timeline.judge(neededMs, bytes)]).toEqual(['wait', 'send']);
  });

  it.each([
    ['an eighth of the timeout', steady(), 100],
    ['three response times', steady(50), 150],
    ['three response times, not counting a pause', steady(50).respond(400).respond(400, 100, 0), 150],
    ['three of the latest response time, if that is shorter', steady(90).respond(50, 0, 10), 150],
    ['three response times, not counting one slow overlapping request', steady(90).respond(50).respond(80, 0, 40), 150],
    ['half of the timeout and of a round trip, if that is less', steady(200), 500],
    ['three quarters of the timeout, however slow responses are', steady(700), 600],
  ])('is rejected in an overload unless it has %s', (_, timeline, neededMs) => {
    timeline.wait(100).expire();
    expect([timeline.judge(neededMs - 1, 0), timeline.judge(neededMs, 0)]).toEqual(['reject', 'send']);
  });

  it('at most doubles the bytes in flight during a backlog', () => {
    expect([late().judge(TIMEOUT_MS, 2_000), late().judge(TIMEOUT_MS, 2_001)]).toEqual(['send', 'wait']);
  });

  it('may use the capacity that earlier responses have shown, although the latest had little ahead of it', () => {
    const lightAfterHeavy = steady().respond(20, 90_000).respond(20).wait(100).expire();
    expect(lightAfterHeavy.judge(100, 90_000)).toBe('send');
  });

  it('waits for the first response', () => expect(new Timeline().judge(TIMEOUT_MS, 1)).toBe('wait'));
  it('is sent on an idle connection, whatever the estimate', () => expect(late().judge(1, 0)).toBe('send'));
  it('is always sent if it may skip the queue', () => expect(overloaded().judge(1, 9_000, true)).toBe('send'));
});

describe('a call that is too late for an overload', () => {
  const judgeSize = (timeline: Timeline, bytes: number, leftMs = 90) =>
    timeline.expire().judge(leftMs, 200, false, bytes);

  it('is still sent if it is tiny next to the requests that make responses late', () => {
    expect([judgeSize(late(), 5), judgeSize(late(), 50)]).toEqual(['send', 'reject']);
  });

  it('is rejected, however tiny, if it could not finish', () => expect(judgeSize(late(), 5, 30)).toBe('reject'));

  it("is rejected, however tiny, if the session's window is the limit", () => {
    expect(judgeSize(steady(), 5)).toBe('reject');
  });
});

describe('a new lock that an overload has held up', () => {
  it('is sent if it can finish', () => expect(overloaded().judgeNewLock(400)).toBe('send'));
  it('is rejected if it could not finish', () => expect(overloaded().judgeNewLock(10)).toBe('reject'));
  it('waits for a full connection only if locks have a third of its bytes', () => {
    const loads = [loadOf(90_000, 29_000), loadOf(90_000, 31_000)];
    expect(loads.map((load) => overloaded().judgeNewLock(800, load))).toEqual(['send', 'wait']);
  });
});

it('a connection is clogged only if it is late, and has many requests that have all timed out', () => {
  expect(late().isClogged(-1, 501)).toBe(true);
  expect([late().isClogged(0, 501), late().isClogged(-1, 500), draining().isClogged(-1, 501)]).not.toContain(true);
});

it.each(Object.entries({ steady, late, draining, overloaded }))(
  'queries leave a %s connection as it is',
  (_, create) => {
    const query = (timeline: Timeline, bytes: number) => [
      timeline.judge(250, bytes),
      timeline.isClogged(-1, bytes),
      timeline.isOpen(bytes),
    ];
    const queried = create();
    query(queried, 0);
    expect(query(queried, 900)).toEqual(query(create(), 900));
  },
);

it('keeps its invariants after any events', () => {
  const ms = fc.integer({ min: 1, max: 2 * TIMEOUT_MS });
  const bytes = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 100_000 }));
  const event = fc.tuple(fc.constantFrom('respond', 'wait', 'expire', 'reject', 'emptyQueue'), ms, bytes);
  const property = fc.property(fc.array(event), ms, bytes, (events, leftMs, bytesInFlight) => {
    const timeline = new Timeline();
    let [overloadedAtMs, provenBytesMax] = [-Infinity, 0];
    for (const [kind, eventMs, eventBytes] of events) {
      if (kind === 'respond') timeline.respond(eventMs, eventBytes);
      else timeline[kind](kind === 'wait' ? eventMs : eventBytes);
      if (kind === 'respond') provenBytesMax = Math.max(provenBytesMax, eventBytes + CALL_BYTES);
      if (kind === 'expire' || (kind === 'reject' && eventBytes > 0)) overloadedAtMs = timeline.nowMs;
      const judge = (size: number) => timeline.judge(leftMs, bytesInFlight, false, size);
      if (bytesInFlight === 0) expect(judge(CALL_BYTES)).not.toBe('wait');
      if (timeline.nowMs >= overloadedAtMs + TIMEOUT_MS || leftMs >= 0.75 * TIMEOUT_MS)
        expect(judge(CALL_BYTES)).not.toBe('reject');
      expect(judge(1_000 * provenBytesMax)).toBe(judge(provenBytesMax));
    }
  });
  fc.assert(property);
});

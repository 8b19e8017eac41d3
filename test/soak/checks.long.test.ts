import { describe, expect, it } from 'vitest';
import { Random } from '../support/random.ts';
import { isWithoutEffect } from './calls.ts';
import { checkCount, checkLinearizable, checkLockHolds, checkWrite, type HistoryLine } from './checks.ts';
import { judgeGrowth, type Point } from './growth.ts';
import type { Event } from './journal.ts';
import { sendCopies } from './request-ids.ts';
import { compareExports } from './restore.ts';
import { summarize } from './summary.ts';

describe('linearizability check', () => {
  type Step = Pick<HistoryLine, 'op'> & Partial<HistoryLine>;
  const inOrder = (...steps: Step[]) =>
    checkLinearizable(
      steps.map((step, i) => ({ client: 'a', key: 'k', status: 'ok', call: 2 * i, return: 2 * i + 1, ...step })),
    );
  const set = (value: string): Step => ({ op: 'set', value, result: true });
  const get = (result: string | null): Step => ({ op: 'get', result });
  const violation = { kind: 'not linearizable' };

  it('accepts every operation with its correct result', () => {
    const steps: Step[] = [
      get(null),
      { op: 'incr', result: null },
      { op: 'add', value: '0', result: true },
      { op: 'add', value: 'a', result: false },
      { op: 'incr', result: '1' },
      { op: 'cas', value: 'b', expected: '0', result: false },
      { op: 'cas', value: 'c', expected: '1', result: true },
      get('c'),
      { op: 'delete', result: true },
      { op: 'delete', result: false },
    ];
    expect(inOrder(...steps)).toBeNull();
  });

  it('rejects a stale read, unless it overlaps the write', () => {
    expect(inOrder(set('a'), set('b'), get('a'))).toMatchObject(violation);
    expect(inOrder(set('a'), { ...set('b'), return: 9 }, get('a'))).toBeNull();
  });

  it('lets an unknown write take effect late or never, and a failed one never', () => {
    const unknown: Step = { op: 'set', value: 'b', status: 'unknown' };
    expect(inOrder(set('a'), unknown, get('a'), get('b'))).toBeNull();
    expect(inOrder(set('a'), unknown, get('a'))).toBeNull();
    expect(inOrder(set('a'), { ...unknown, status: 'failed' }, get('b'))).toMatchObject(violation);
  });
});

describe('exact counts', () => {
  it.each([
    [1, 'lost write'],
    [2, undefined],
    [3, undefined],
    [4, 'duplicate write'],
  ])('judges a count of %i after two acknowledged, one unknown and one failed increment', (count, kind) => {
    expect(checkCount('k', ['ok', 'ok', 'unknown', 'failed'], count)?.kind).toBe(kind);
  });

  it.each([
    ['ok', 'a', undefined],
    ['ok', undefined, 'lost write'],
    ['ok', 'b', 'wrong value'],
    ['unknown', 'a', undefined],
    ['unknown', undefined, undefined],
    ['failed', 'a', 'wrong value'],
    ['failed', undefined, undefined],
  ] as const)('judges a write of a with the status %s, when %s is stored', (status, stored, kind) => {
    expect(checkWrite('k', status, 'a', stored)?.kind).toBe(kind);
  });
});

describe('lock check', () => {
  const first = { token: 5, from: 0, to: 10, wasLost: false };
  const second = { token: 6, from: 11, to: 20, wasLost: false };

  it('rejects overlapping holders, unless one was told that it had lost the lock', () => {
    expect(checkLockHolds([second, first])).toBeNull();
    expect(checkLockHolds([first, { ...second, from: 9 }])?.kind).toBe('broken lock');
    expect(
      checkLockHolds([
        { ...first, wasLost: true },
        { ...second, from: 9 },
      ]),
    ).toBeNull();
  });

  it('rejects a token that does not increase', () => {
    expect(checkLockHolds([first, { ...second, token: 5 }])?.kind).toBe('broken lock');
  });
});

describe('restore comparison', () => {
  it('reports changed and missing items, except those that have expired', () => {
    const expiring = (key: string, ms: number) => JSON.stringify({ key, expiresAt: new Date(ms) });
    const live = ['{"key":"same"}', '{"key":"a","value":"1"}', expiring('gone', 999), expiring('lasting', 1001), ''];
    const restored = ['{"key":"same"}', '{"key":"a","value":"2"}', ''];
    expect(compareExports(live.join('\n'), restored.join('\n'), 1000).differences).toEqual([
      `only in the live store: ${live[1]}`,
      `only in the live store: ${live[3]}`,
      `only in the restore: ${restored[1]}`,
    ]);
  });
});

describe('growth rule', () => {
  const SECONDS = 5400;
  const TOLERANCE = 3;
  const verdictOf = (valueAt: (seconds: number) => number, seconds = SECONDS) => {
    const points = Array.from({ length: seconds / 5 }, (_, i): Point => [5 * (i + 1), valueAt(5 * (i + 1))]);
    return judgeGrowth(points, seconds, 1200, TOLERANCE).verdict;
  };
  /** Sawteeth ten times as high as the tolerance, with periods of up to a third of the run, in any phase. */
  const sawteeth = (periodMax: number) => {
    const random = new Random(1);
    return Array.from({ length: 300 }, () => {
      const [period, phase] = [random.between(7, periodMax), random.next()];
      return (seconds: number) => 10 * TOLERANCE * ((seconds / period + phase) % 1) + random.next();
    });
  };

  it('is not tripped by a sawtooth', () => {
    expect(new Set(sawteeth(SECONDS / 3).map((sawtooth) => verdictOf(sawtooth)))).toEqual(new Set(['steady']));
  });

  it('finds a leak of twice the tolerance per third under a sawtooth', () => {
    const leak = (seconds: number) => (2 * TOLERANCE * seconds) / (SECONDS / 3);
    const verdicts = sawteeth(SECONDS / 18).map((sawtooth) => verdictOf((at) => sawtooth(at) + leak(at)));
    expect(new Set(verdicts)).toEqual(new Set(['grows']));
  });

  it('is not tripped by warm-up, one step to a plateau, or a spike at the end', () => {
    expect(verdictOf((at) => Math.min(at, SECONDS / 3))).toBe('steady');
    expect(verdictOf((at) => (at > SECONDS * 0.66 ? 100 : 0))).toBe('steady');
    expect(verdictOf((at) => (at > SECONDS - 60 ? 100 : 0))).toBe('steady');
  });

  it('does not judge a run whose first third is shorter than the warm-up', () => {
    expect(verdictOf((at) => at, 120)).toBe('too short to judge');
  });
});

describe('verdict', () => {
  const start: Event = {
    ...{ type: 'start', seconds: 0, date: '', minutes: 60, warmUpMinutes: 20, seed: 1, plant: null, versions: '' },
    neverRestarted: ['node-1', 'archiver'],
  };
  const end: Event = { type: 'end', seconds: 3610, checked: {} };
  const samplesWithGrowingDisk = (name: string) =>
    Array.from({ length: 360 }, (_, i): Event => {
      const processes = { [name]: { rssBytes: 1, peakBytes: 1, descriptors: 1, diskBytes: i * 2 ** 20 } };
      return {
        type: 'sample',
        seconds: 10 * i,
        processes,
        calls: { ok: 1, failed: 0, unknown: 0 },
        latencyMs: null,
        checked: {},
      };
    });

  it('fails for a growing node, but not for a growing archive', () => {
    expect(summarize([start, ...samplesWithGrowingDisk('node-1'), end]).verdict).toBe('failed');
    expect(summarize([start, ...samplesWithGrowingDisk('archiver'), end]).verdict).toBe('passed');
  });

  it('does not judge disk use before a third of the run covers the life of a log segment', () => {
    const events = [{ ...start, minutes: 30, warmUpMinutes: 1 }, ...samplesWithGrowingDisk('node-1'), end];
    const verdicts = summarize(events).growth.map(({ resource, verdict }) => [resource.field, verdict]);
    expect(Object.fromEntries(verdicts)).toEqual({
      rssBytes: 'steady',
      descriptors: 'steady',
      diskBytes: 'too short to judge',
    });
  });

  it('fails for an anomaly, and does not pass a run that was interrupted', () => {
    expect(summarize([start, { type: 'anomaly', seconds: 1, kind: 'lost write', detail: '' }, end]).verdict).toBe(
      'failed',
    );
    expect(summarize([start]).verdict).toBe('incomplete');
  });
});

describe('a write with a request ID', () => {
  /** Each copy gets the next outcome: a final status, or an error code. */
  const answerWith =
    (...outcomes: (number | string)[]) =>
    async () => {
      const outcome = outcomes.shift();
      if (typeof outcome === 'number') return outcome;
      throw Object.assign(new Error(outcome), { code: outcome });
    };
  const describeError = (error: { code: string }) => `${error.code}, ${isWithoutEffect(error) ? 'failed' : 'unknown'}`;

  it('is retried until it gets a final response', async () => {
    expect(await sendCopies(answerWith('OUTCOME_UNKNOWN', 'NOT_DONE', 412), 'none')).toBe(412);
  });

  it.each(['concurrent', 'afterwards'] as const)('must get equal responses, with an extra copy: %s', async (extra) => {
    expect(await sendCopies(answerWith(204, 204), extra)).toBe(204);
    expect(await sendCopies(answerWith(204, 'NOT_DONE'), extra)).toBe(204);
    expect(await sendCopies(answerWith(204, 412), extra).catch(describeError)).toBe('COPIES_DIFFER, unknown');
    const reused = answerWith(204, 'REQUEST_INVALID');
    expect(await sendCopies(reused, extra).catch(describeError)).toBe('REQUEST_INVALID, unknown');
  });

  it('counts as failed only if no copy can have taken effect', async () => {
    const send = (...codes: string[]) => sendCopies(answerWith(...codes), 'concurrent', 0).catch(describeError);
    expect(await send('NOT_DONE', 'NOT_DONE')).toBe('NOT_DONE, failed');
    expect(await send('OUTCOME_UNKNOWN', 'NOT_DONE')).toBe('NOT_DONE, unknown');
    expect(await send('OUTCOME_UNKNOWN', 'ACCESS_REFUSED')).toBe('ACCESS_REFUSED, unknown');
  });
});

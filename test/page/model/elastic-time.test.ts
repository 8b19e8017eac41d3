import { expect, it } from 'vitest';
import { nonlinearTimeScale } from '../../../src/page/model/elastic-time.ts';

it('preserves the order of events, and keeps a short step visible next to a long wait', () => {
  const moments = [0, 300, 300.3, 302, 304];
  const place = nonlinearTimeScale(moments);
  const places = moments.map(place);
  expect([places[0], places.at(-1)]).toEqual([0, 1]);
  const steps = places.slice(1).map((end, i) => end - (places[i] ?? 0));
  expect(Math.min(...steps)).toBeGreaterThan(0.04);
  expect(steps[0]).toBeLessThan(0.7);
  expect(place(150)).toBeCloseTo((steps[0] ?? 0) / 2);
});

it('maps every time to a position, even with a single event', () => {
  expect([-1, 0, 5, 11].map(nonlinearTimeScale([0, 10]))).toEqual([0, 0, expect.closeTo(0.5), 1]);
  expect([3, 4].map(nonlinearTimeScale([3]))).toEqual([0, 1]);
});

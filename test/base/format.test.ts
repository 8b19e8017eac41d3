import { describe, expect, it } from 'vitest';
import {
  bytesText,
  countText,
  durationText,
  listText,
  millisecondsText,
  nodesText,
  rateText,
  toSentence,
} from '../../src/base/format.ts';

describe('the page formats', () => {
  it.each([
    [0.1234, '0.12 ms'],
    [3.14, '3.1 ms'],
    [42.4, '42 ms'],
    [1250, '1.3 s'],
    [null, '–'],
  ])('%s milliseconds as %s', (ms, text) => expect(millisecondsText(ms)).toBe(text));

  it.each([
    [0, '0 B'],
    [1023, '1,023 B'],
    [1024, '1 KiB'],
    [1.5 * 1024 ** 2, '1.5 MiB'],
    [412 * 1024 ** 3, '412 GiB'],
    [2 ** 60, '1,048,576 TiB'],
  ])('%s bytes as %s', (bytes, text) => expect(bytesText(bytes)).toBe(text));

  it.each([
    [59.9, '59 s'],
    [60, '1 min'],
    [192, '3 min 12 s'],
    [7260, '2 h 1 min'],
    [4 * 86_400, '4 days'],
  ])('%s seconds as %s', (seconds, text) => expect(durationText(seconds)).toBe(text));

  it('a rate with one decimal only if it is small', () => {
    expect([rateText(0.25), rateText(9.96), rateText(1234.5), rateText(null)]).toEqual(['0.3', '10', '1,235', '–']);
  });

  it('several items as a list', () => {
    expect([listText([]), listText([1]), listText([1, 2]), listText([1, 2, 3])]).toEqual([
      '',
      '1',
      '1 and 2',
      '1, 2 and 3',
    ]);
    expect([nodesText([3]), nodesText([3, 1])]).toEqual(['node 3', 'nodes 1 and 3']);
  });

  it('a server message as a full sentence', () => {
    expect([toSentence('no quorum'), toSentence('Start it.')]).toEqual(['No quorum.', 'Start it.']);
  });
});

describe('numbers', () => {
  it.each([
    [0, '0'],
    [999.5, '1,000'],
    [-1_234_567, '-1,234,567'],
    [Number.MAX_SAFE_INTEGER, '9,007,199,254,740,991'],
  ])('%s is the count %s', (count, text) => expect(countText(count)).toBe(text));
});

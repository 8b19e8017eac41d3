import { describe, expect, it } from 'vitest';
import { Transcript } from '../../src/scenario/transcript.ts';

describe('the check of a leader that lacks a committed entry', () => {
  it.each([
    ['a later term', ' term=1', '!! leader completeness: 1 leads in term 2 without 1@1'],
    ['the term of the commit', '', '!! leader append-only: 1 leads in term 1 without 2@1'],
  ])('names the property that is violated in %s', (_, option, violation) => {
    const transcript = new Transcript();
    const emptied = [1, 2, 3].map((id) => `start ${id} terms${option}`);
    for (const command of ['cluster 3', 'elect 1', 'propose 1 x', 'stabilize', ...emptied]) transcript.run(command);
    expect(transcript.run('elect 1').join('\n')).toContain(violation);
  });
});

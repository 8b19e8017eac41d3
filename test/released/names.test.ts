import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createProgram } from '../../src/cli/program.ts';
import { ENV_VARIABLES } from '../../src/config/load.ts';
import { namesOfCommands } from './command-names.ts';
import { namesInJson } from './json-names.ts';
import { lostNames, type Names } from './names.ts';
import { namesOfProtocol } from './protocol-names.ts';
import { lostSinceReleases } from './releases.ts';
import { namesOfSettings } from './setting-names.ts';

/**
 * Verifies that the names that applications rely on still exist. `cluster.gate.test.ts` covers those that need a
 * running cluster or a compiler.
 */

const readSchema = (file: string) => JSON.parse(readFileSync(resolve(import.meta.dirname, '../..', file), 'utf8'));

describe('every released name still exists', () => {
  it('on the command line, in the configuration files and in the environment', () => {
    const names = {
      ...namesOfCommands(createProgram()),
      'cluster.json': namesOfSettings(readSchema('cluster.schema.json'), ENV_VARIABLES),
      'permissions.json': namesOfSettings(readSchema('permissions.schema.json'), []),
    };
    expect(lostSinceReleases('commands', names)).toEqual([]);
  });

  it('in the client protocol', async () => {
    expect(lostSinceReleases('protocol', await namesOfProtocol())).toEqual([]);
  });
});

describe('comparing names with a release', () => {
  const sentences = (then: Names, now: Names) => lostNames('1.0', then, now);
  const facts = (then: readonly string[], now: readonly string[]) => sentences({ a: { b: then } }, { a: { b: now } });

  it('reports removed names and accepts added ones', () => {
    const then = { 'GET /status': { term: ['number'] }, 'raftkv top': {} };
    expect(sentences(then, { ...then, 'GET /status': { term: ['number'], level: ['number'] }, more: {} })).toEqual([]);
    expect(sentences(then, { 'GET /status': { level: ['number'] } })).toEqual([
      '`term` of `GET /status` is gone, which 1.0 had.',
      '`raftkv top` is gone, which 1.0 had.',
    ]);
  });

  it('reports properties that no longer hold', () => {
    expect(facts(['string', 'says leader'], ['string', 'says leader', 'says learner'])).toEqual([]);
    expect(facts(['string', 'says leader'], ['string', 'says boss'])).toEqual([
      '`b` of `a` was "says leader" in 1.0, and is "says boss" now.',
    ]);
    expect(facts(['string', 'says leader'], ['string'])).toEqual([
      '`b` of `a` was "says leader" in 1.0, and no longer is.',
    ]);
    expect(facts(['number'], ['null or number'])).toHaveLength(1);
  });

  it('allows a range to widen but not to narrow', () => {
    expect(facts(['from 1 to 5'], ['from 0 to Infinity'])).toEqual([]);
    expect(facts(['from 1 to 5'], ['from 2 to 5'])).toHaveLength(1);
    expect(facts(['from 1 to 5'], ['from 1 to 4'])).toHaveLength(1);
    expect(facts(['from 1 to 5'], ['number'])).toHaveLength(1);
  });

  it('allows requirements to be dropped but not added', () => {
    expect(facts(['needs --id'], [])).toEqual([]);
    expect(facts([], ['needs --id'])).toEqual(['`b` of `a` is "needs --id" now, which it was not in 1.0.']);
  });

  it('extracts JSON fields with their types and enum values', () => {
    const nodes = [
      { role: 'leader', term: 1 },
      { role: 'follower', term: null, code: 'NOT_LEADER' },
      { why: 'No (TIMEOUT_X)' },
    ];
    expect(namesInJson({ nodes, text: 'Some text', host: '10.0.0.1', digest: 'dacceaeb' })).toEqual({
      nodes: ['list'],
      'nodes[]': ['object'],
      'nodes[].role': ['string', 'says follower', 'says leader'],
      'nodes[].term': ['null or number'],
      'nodes[].code': ['string', 'says NOT_LEADER'],
      'nodes[].why': ['string', 'says TIMEOUT_X'],
      text: ['string'],
      host: ['string'],
      digest: ['string'],
    });
  });
});

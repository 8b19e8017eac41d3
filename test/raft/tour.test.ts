import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import lessons from '../../src/page/lesson/lessons.json' with { type: 'json' };
import { allMutants } from '../sim/mutants/all-mutants.ts';

/**
 * Checks that the files, functions, transcripts and planted bugs mentioned in the Raft lessons and reference exist.
 * test/documents.test.ts checks paths that start at the repository root.
 */
const root = resolve(import.meta.dirname, '../..');
const TRANSCRIPTS = 'test/raft/transcripts';
const RAFT = 'src/raft';
const pages = ['docs/internals/raft-lessons.md', 'docs/internals/raft-reference.md'];
const text = pages.map((page) => readFileSync(join(root, page), 'utf8').replace(/```[\s\S]*?```/g, '')).join('\n');
const codes = [...new Set([...text.matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code))];

const matching = (pattern: RegExp): string[] => codes.filter((code) => pattern.test(code));

const transcripts = matching(/^[\w-]+\.txt$/);
const faults = matching(/^[a-z]+(-[a-z]+)+$/);
const files = matching(/^[\w-]+(\/[\w-]+)*\.ts$/).filter((code) => !/^(src|test)\//.test(code));
/**
 * [file, name] pairs from mentions such as `election.ts: startElection, concludeElectionIfDecided` and `state/core.ts:
 * Core.term`.
 */
const inFiles = matching(/^[\w/-]+\.ts: \w/).flatMap((code) => {
  const [file = '', names = ''] = code.split(': ');
  return names.split(', ').map((name) => [file, name] as const);
});
/** Names mentioned without a file, such as `canVoteFor` and `Core.vote`. */
const alone = matching(/^([A-Z]\w*\.)?[a-z]+[A-Z]\w*$|^[A-Z]\w*\.\w+$/);

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const everything = readdirSync(join(root, RAFT), { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => read(join(RAFT, name)))
  .join('\n');

/** Whether the source declares the name, as a function, type or constant, or as a member of a class or interface. */
function declares(source: string, name: string): boolean {
  const [first = '', member] = name.split('.');
  const declared = (word: string) => new RegExp(`^(export )?(function|const|class|interface|type) ${word}\\b`, 'm');
  // Matches a field or a method declaration. A call does not match, because it ends with a semicolon.
  const hasMember = (word: string) => new RegExp(`^ {2}(readonly |get )*${word}(\\??: | = |\\(([^;]* {)?$)`, 'm');
  if (member === undefined) return declared(first).test(source) || hasMember(first).test(source);
  const start = source.search(declared(first));
  if (start < 0) return false;
  const body = source.slice(start);
  return hasMember(member).test(body.slice(0, body.search(/^}/m)));
}

describe('the Raft lessons and reference', () => {
  it('mention enough names for these checks to be meaningful', () => {
    const allFiles = [...new Set([...files, ...inFiles.map(([file]) => file)])];
    for (const list of [transcripts, faults, allFiles, alone]) expect(list.length).toBeGreaterThan(9);
    expect(files.length).toBeGreaterThan(0);
    expect(inFiles.length).toBeGreaterThan(40);
  });

  it.each(transcripts)('mention a transcript that exists: %s', (name) => {
    expect(existsSync(join(root, TRANSCRIPTS, name))).toBe(true);
  });

  it.each(faults)('mention a planted bug that exists: %s', (name) => {
    expect(allMutants.map((mutant) => mutant.name)).toContain(name);
  });

  it.each(files)('mention a file that exists in src/raft: %s', (path) => {
    expect(existsSync(join(root, RAFT, path))).toBe(true);
  });

  it.each(inFiles)('mention a name that %s declares: %s', (file, name) => {
    expect(declares(read(join(RAFT, file)), name)).toBe(true);
  });

  it.each(alone)('mention a name that src/raft declares: %s', (name) => {
    expect(declares(everything, name)).toBe(true);
  });

  it('have no line breaks inside backticks, which would hide names from these checks', () => {
    expect(text.split('\n').filter((line) => line.split('`').length % 2 === 0)).toEqual([]);
  });

  it('mention the numbered transcript of every lesson', () => {
    const numbered = readdirSync(join(root, TRANSCRIPTS)).filter((name) => /^\d\d-/.test(name));
    expect(numbered.map((name) => Number(name.slice(0, 2)))).toEqual(lessons.map((_, i) => i + 1));
    for (const name of numbered) expect(transcripts).toContain(name);
  });

  it.each(lessons)(
    'match the interactive lesson: $question',
    ({ question, answer, then, read: functions, delete: { within } }) => {
      const page = read('docs/internals/raft-lessons.md');
      const start = page.indexOf(`. ${question}\n`);
      const section = page.slice(start, page.indexOf('\n## ', start));
      const words = section.replaceAll('`', '').replaceAll(/\s+/g, ' ');
      for (const text of [answer, then]) expect(words).toContain(text);
      for (const names of functions.split('; ')) expect(section).toContain(`\`${names}\``);
      // The lesson must introduce a function before asking the reader to delete one of its lines.
      const [reading = ''] = section.split(/(?:Delete|Change) this line/);
      expect(reading).toMatch(new RegExp(`\\.ts: [^\`]*\\b${within}\\b`));
    },
  );

  it('are checked against declarations, not calls', () => {
    const source = 'class A {\n  readonly b = 0;\n  c(): void {\n    d();\n  }\n}\nfunction e(): void {\n  f();\n}\n';
    expect(['A', 'A.b', 'A.c', 'e'].filter((name) => declares(source, name))).toEqual(['A', 'A.b', 'A.c', 'e']);
    expect(['d', 'f', 'A.e', 'B.b'].filter((name) => declares(source, name))).toEqual([]);
  });
});

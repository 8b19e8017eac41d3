import { describe, expect, it } from 'vitest';
import { baseLevel } from '../../src/base/versions.ts';
import { opTraits } from '../../src/kv/operations/operations.ts';
import { Command, commandSpecOf } from '../../src/requests/commands.ts';

const rows = Object.entries(Command).map(([name, command]) => ({ name, ...commandSpecOf(command) }));
const namesWhere = (matches: (row: (typeof rows)[number]) => boolean) => rows.filter(matches).map(({ name }) => name);

describe('the command table', () => {
  it('gives each command its own number', () => {
    expect(new Set(Object.values(Command)).size).toBe(rows.length);
  });

  it('gives each write an operation', () => {
    expect(namesWhere(({ kind, op }) => kind === 'write' && op === null)).toEqual([]);
  });

  // Admission checks no level. A command above the base level needs a rejection of its own.
  it('has no operation above the base level', () => {
    const names = namesWhere(({ op }) => op !== null && opTraits(op).level > baseLevel());
    expect(names).toEqual([]);
  });

  it('has a handler for exactly the commands that get a reply of their own', () => {
    expect(namesWhere(({ handler, reply }) => (handler === 'none') !== (reply === 'none'))).toEqual([]);
  });

  it('uses the plain read and write handlers only for commands of that kind', () => {
    expect(namesWhere(({ handler, kind }) => (handler === 'read' || handler === 'write') && handler !== kind)).toEqual(
      [],
    );
  });

  it('counts a write by prefix only if it has exactly one key', () => {
    expect(namesWhere(({ prefixCounter, keys }) => prefixCounter !== null && keys !== 'one')).toEqual([]);
  });

  it('allows a sequence number only on writes whose reply contains no item', () => {
    const withItems = ['values', 'valuesWithCas', 'metaItem'];
    expect(namesWhere((row) => row.canBeNumbered && (row.kind !== 'write' || withItems.includes(row.reply)))).toEqual(
      [],
    );
  });
});

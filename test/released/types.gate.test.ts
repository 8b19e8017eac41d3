/**
 * Wrappers, test doubles and `typeof` take their types from ours, so even an addition can keep an application from
 * compiling. The released programs show examples. This test covers every signature.
 */
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { readRecord, recordsIn, saveIfRecording } from './releases.ts';
import { namesOfTypes, type TypeNames } from './type-names.ts';
import { unusedNames } from './unused-names.ts';

const root = resolve(import.meta.dirname, '../..');

/** The reference says that these may gain members. */
const EXTENSIBLE = ['RaftkvClient', 'TransactionContext', 'Subscription'];

/** Returns the paths of the changes that can break an application. */
function breakingChanges(released: TypeNames, today: TypeNames): string[] {
  const changed = Object.keys(released).filter((path) => released[path] !== today[path]);
  const ownerOf = (path: string) => path.replace(/\.?[^.]*$/, '');
  const owners = new Set(Object.keys(released).map(ownerOf));
  for (const owner of ['', ...EXTENSIBLE]) owners.delete(owner);
  const required = Object.keys(today).filter((path) => !(path in released) && !today[path]?.startsWith('?'));
  return [...changed, ...required.filter((path) => owners.has(ownerOf(path)))];
}

let current: TypeNames;
beforeAll(() => {
  current = namesOfTypes(root);
  saveIfRecording('types', current);
});

it('the recorded programs use every export', () => {
  const unused = unusedNames(join(root, 'dist/types'), recordsIn('programs').map(readRecord).join(''));
  const remedy = 'use them in test/released/programs/unreleased.ts, also in a wrapper, a test double and with typeof';
  expect(unused, remedy).toEqual([]);
});

it.each(recordsIn('types'))('every type in %s is unchanged', (file) => {
  const released: TypeNames = JSON.parse(readRecord(file));
  const describe = (path: string) => `${path} was ${released[path] ?? 'absent'}, and is ${current[path] ?? 'absent'}`;
  expect(breakingChanges(released, current).map(describe)).toEqual([]);
});

type Addition = readonly [file: string, after: string, text: string];

function changesAfter(additions: readonly Addition[]): string[] {
  const project = mkdtempSync(join(tmpdir(), 'raftkv-planted-'));
  onTestFinished(() => rmSync(project, { recursive: true }));
  for (const name of ['package.json', 'dist/types']) cpSync(join(root, name), join(project, name), { recursive: true });
  symlinkSync(join(root, 'node_modules'), join(project, 'node_modules'), 'junction');
  for (const [file, after, text] of additions) {
    const path = join(project, `dist/types/${file}.d.ts`);
    const declarations = readFileSync(path, 'utf8');
    expect(declarations).toContain(after);
    writeFileSync(path, declarations.replace(after, after + text));
  }
  return breakingChanges(current, namesOfTypes(project));
}

it.each<[string, string, ...Addition]>([
  ['a new overload of a method', 'Lock.release', 'coordination/lock', 'interface Lock {', 'release(a: 1): void;'],
  ['a new overload of a function', 'typeof hold', 'coordination/main', '<Hold>;', 'export function hold(): void;'],
  ['a wider parameter', 'Client.deleteAll', 'client/api', 'deleteAll(prefix: string', '| RegExp'],
  ['a new optional parameter', 'Hold.release', 'coordination/hold', ' release(', 'force?: boolean'],
  ['a wider override', 'RaftkvClient.incr', 'client/api', 'extends Client {', 'incr(key: unknown): Promise<bigint>;'],
  ['a wider option', 'SetOptions.keepTtl', 'client/api', 'keepTtl?:', 'number |'],
  ['a wider option of an unexported type', 'typeof hold(3).signal', 'coordination/hold', 'signal?:', 'null |'],
  ['a wider parameter of an adapter', 'session/SessionStore.destroy', 'adapters/session', 'destroy(id:', 'number |'],
  ['a new error code', 'ErrorCode', 'base/errors', 'type ErrorCode =', "'NEW' |"],
  ['a larger unexported union', 'ErrorReason', 'base/errors', 'type LimitReason =', "'NEW' |"],
  ['a larger union in a member', 'Subscription.status', 'client/api', "status: 'connected'", "| 'new'"],
  ['a new required member', 'Counter.reset', 'coordination/counter', 'interface Counter {', 'reset(): void;'],
])('reports %s', (_, path, ...addition) => {
  expect(changesAfter([addition])).toContain(path);
});

it('accepts a new export, a new optional option, and a new method of the client', () => {
  const changes = changesAfter([
    ['coordination/main', '<Hold>;', 'export function planted(options: { count: number }): void;'],
    ['client/api', 'interface WriteOptions {', 'planted?: { count: number };'],
    ['client/api', 'extends Client {', 'planted(): void;'],
  ]);
  expect(changes).toEqual([]);
});

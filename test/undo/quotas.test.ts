/** @module-tag long */
import { describe, expect, it, onTestFinished } from 'vitest';
import { TemporaryFile } from '../../src/base/temporary-files.ts';
import { connectNodes } from '../../src/cli/admin/bulk-write.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../src/kv/items/store.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { applyUndo } from '../../src/undo/apply.ts';
import type { Group } from '../../src/undo/writes.ts';
import { serveStore } from '../support/client-port.ts';
import { converse } from '../support/text-client.ts';
import { loginsOf, permissionsOf } from '../support/users.ts';

const USERS = { anonymous: { write: [''] }, shop: {} };
/** Every key has seven bytes, and every value one. */
const ITEM_BYTES = 8 + STORE_OVERHEAD_BYTES_PER_ITEM;

/** How many items the undo moves from one prefix to another. A transaction has space for 499 moves. */
type Moves = readonly (readonly [count: number, from: string, to: string])[];

/** Prepares an undo that consists of these moves. `capacities` has the number of items that fit each quota. */
async function prepare(moves: Moves, capacities: Record<string, number>) {
  const credentials = createCredentials(loginsOf(USERS), permissionsOf(USERS));
  const { port, replica } = await serveStore({}, undefined, { credentials });
  const sender = connectNodes([{ address: { host: '127.0.0.1', port }, tls: null, login: null }]);
  const values = new TemporaryFile();
  onTestFinished(async () => {
    values.close();
    await sender.close();
  });
  const action = { valueOffset: values.add('1'), valueBytes: 1, flags: 0, expiresAtMs: Number.POSITIVE_INFINITY };
  values.flush();
  const renames = moves
    .flatMap(([count, from, to]) => Array.from({ length: count }, () => ({ from, to })))
    .map(({ from, to }, i) => ({ from: `${from}:${10_000 + i}`, to: `${to}:${20_000 + i}` }));
  await converse(port, renames.map(({ from }) => `set ${from} 0 0 1\r\n1\r\n`).join(''));
  const quotas = Object.entries(capacities).map(([prefix, items]) => [prefix, items * ITEM_BYTES]);
  credentials.replace(loginsOf(USERS), permissionsOf(USERS, true, Object.fromEntries(quotas)));
  const groups: Group[] = renames.map(({ from, to }) => [
    { key: from, cas: replica.get(from)?.cas ?? null, action: 'delete', exptime: 0, growthBytes: -ITEM_BYTES },
    { key: to, cas: null, action, exptime: 0, growthBytes: ITEM_BYTES },
  ]);
  const outcomes: string[] = [];
  return {
    groups,
    outcomes,
    movedCount: () => renames.filter(({ from, to }) => !replica.get(from) && replica.get(to)).length,
    apply: (chosen: readonly Group[]) =>
      applyUndo(chosen, {
        sender,
        values,
        itemBytesMax: 1024 * 1024,
        signal: new AbortController().signal,
        onOutcome: (_group, outcome) => outcomes.push(outcome),
      }),
  };
}

describe.each([
  ['whole transactions', (groups: Group[]) => groups],
  ['split transactions', (groups: Group[]) => groups.flat().map((write) => [write])],
])('an undo of %s whose result exactly fills its quotas', (_, regroup) => {
  it.each<[string, Moves, Record<string, number>]>([
    ['renames items within a prefix', [[600, 'a', 'a']], { a: 600 }],
    [
      'moves items into a prefix that its later groups empty',
      [
        [600, 'a', 'b'],
        [600, 'b', 'c'],
      ],
      { b: 600, c: 600 },
    ],
    [
      'swaps the items of two prefixes',
      [
        [701, 'a', 'b'],
        [701, 'b', 'a'],
      ],
      { a: 701, b: 701 },
    ],
    [
      'rotates the items of three prefixes',
      [
        [500, 'a', 'b'],
        [500, 'b', 'c'],
        [500, 'c', 'a'],
      ],
      { a: 500, b: 500, c: 500 },
    ],
  ])('%s', async (_name, moves, capacities) => {
    const { groups, outcomes, apply, movedCount } = await prepare(moves, capacities);
    await apply(regroup(groups));
    expect(movedCount()).toBe(groups.length);
    expect(outcomes).toEqual(regroup(groups).map(() => 'restored'));
  });
});

describe('an undo whose result exceeds a quota', () => {
  it('changes nothing if it is a single transaction', async () => {
    const { groups, apply, movedCount } = await prepare([[10, 'a', 'b']], { b: 9 });
    await expect(apply(groups)).rejects.toMatchObject({ code: 'QUOTA_EXCEEDED' });
    expect(movedCount()).toBe(0);
  });

  it('fails otherwise too, and reports exactly the groups that it has written', async () => {
    const { groups, outcomes, apply, movedCount } = await prepare([[1200, 'a', 'b']], { b: 500 });
    await expect(apply(groups)).rejects.toMatchObject({ code: 'QUOTA_EXCEEDED' });
    expect(outcomes).toEqual(Array(movedCount()).fill('restored'));
  });
});

import { describe, expect, it } from 'vitest';
import {
  checkRestore,
  chooseNewest,
  listCopies,
  type RestoreCheck,
} from '../../../../src/cli/commands/push-step/decisions.ts';
import type { Copy, Survey } from '../../../../src/cli/commands/push-step/messages.ts';
import { describeError } from '../../../../src/cli/terminal/output.ts';
import { BACKUP, BLANK_MACHINE, copyOf, REQUEST } from './fixtures.ts';

/** Null stands for an unreachable machine. Unlisted ones are blank. */
type Machines = Readonly<Record<string, Partial<Survey> | null>>;

function surveysOf(machines: Machines): Map<string, Survey> {
  const reached = ['a', 'b', 'c', 'vault'].filter((host) => machines[host] !== null);
  return new Map(reached.map((host) => [host, { ...BLANK_MACHINE, ...machines[host] }]));
}

/** Returns the warnings, or the refusal. */
function check(machines: Machines, options: Partial<RestoreCheck> = {}): string[] | string {
  try {
    return checkRestore(REQUEST, surveysOf(machines), {
      backup: BACKUP,
      discardNewer: false,
      isStopped: false,
      ...options,
    });
  } catch (error) {
    return describeError(error);
  }
}

const LATER = { index: 120, timeMs: 61_000 };

describe('a restore goes ahead', () => {
  it.each<[string, Copy[]]>([
    ['no data', []],
    ["the backup's data", [copyOf()]],
    ['later entries without writes', [copyOf({}, { end: { index: 104, term: 6, timeMs: 99_000 } })]],
    ['an uncommitted write from an earlier term', [copyOf({ index: 101, term: 4, timeMs: 59_000 })]],
    ["an earlier cluster's longer log", [copyOf({ index: 900, term: 9, timeMs: 1_000 }, { clusterId: 'earlier' })]],
    ['the node that an interrupted restore has created', [copyOf({}, { clusterId: 'new' })]],
    ["another cluster's archive", [copyOf(LATER, { kind: 'archive', clusterName: 'other' })]],
  ])('if a machine has %s', (_, copies) => expect(check({ a: { bundleId: 'ours', copies } })).toEqual([]));

  it("with a warning if only the archiver's machine is unreachable", () => {
    expect(check({ vault: null })).toEqual([expect.stringMatching(/vault is unreachable.*--start vault/)]);
  });
});

describe.each<[string, Copy]>([
  ['a later write', copyOf(LATER)],
  ['a later write in the same millisecond', copyOf({ index: 101 })],
  ['a later write under another cluster id', copyOf({ index: 3, term: 1, timeMs: 61_000 }, { clusterId: 'other' })],
  ['a later write in a directory that was set aside', copyOf(LATER, { kind: 'set-aside' })],
  ['a later write in the archive', copyOf(LATER, { kind: 'archive' })],
  ['unreadable data', copyOf({ index: 0, timeMs: 0 }, { clusterName: '', clusterId: '', problem: 'it is corrupt' })],
])('%s', (_, copy) => {
  it('stops a restore, which names the way to keep it', () => {
    expect(check({ c: { copies: [copy] } })).toMatch(/ c:\/var.*Nothing was changed.*--rescue.*DATA_DIR_NOT_EMPTY/s);
  });

  it('is only a warning with --discard-newer', () => {
    expect(check({ c: { copies: [copy] } }, { discardNewer: true })).toEqual([expect.stringContaining('c:/var')]);
  });
});

it('a refusal says up to when there are writes, and how to start stopped services', () => {
  expect(check({ b: { copies: [copyOf(LATER)] } }, { isStopped: true })).toMatch(
    /ends at 1970-01-01T00:01:00.*writes up to 1970-01-01T00:01:01.*push\.sh --start/s,
  );
});

describe('even with --discard-newer, a restore refuses', () => {
  it.each<[string, Machines, RegExp]>([
    ["an unreachable node's machine", { b: null }, /bundle.* --remove b.*PEER_UNREACHABLE/s],
    ["another cluster's configuration", { b: { bundleId: 'theirs' } }, /b has.*WRONG_CLUSTER/s],
    ["another cluster's archiver", { vault: { bundleId: 'theirs' } }, /vault has.*WRONG_CLUSTER/s],
    ['a configuration that was installed by hand', { b: { bundleId: '' } }, /WRONG_CLUSTER/],
    ["another cluster's node", { b: { copies: [copyOf({}, { clusterName: 'other' })] } }, /WRONG_CLUSTER/],
    ['a full disk', { c: { freeBytes: REQUEST.walSegmentBytes } }, /on c has.*DISK_FULL/s],
  ])('%s', (_, machines, refusal) => expect(check(machines, { discardNewer: true })).toMatch(refusal));
});

describe('a repeated restore with --discard-newer', () => {
  const restored = { backup: BACKUP, clusterId: 'new' };
  const repeat = (copy: Copy, backup = BACKUP) =>
    check({ a: { restored }, b: { copies: [copy] } }, { backup, discardNewer: true });
  const written = copyOf(LATER, { clusterId: 'new' });

  it("refuses to discard the restored cluster's writes", () => {
    expect(repeat(written)).toMatch(/already restored.*push\.sh --start.*last-restore\.json on a, b, c/s);
  });

  it('starts over if the restored cluster has no writes', () => {
    expect(repeat(copyOf({}, { clusterId: 'new' }))).toEqual([]);
  });

  it('discards the writes of a cluster that it did not create', () => {
    expect(repeat({ ...written, clusterId: 'empty' })).toEqual([expect.stringContaining('will lack')]);
  });

  it('is not confused with the restore of another backup', () => {
    const earlier = { ...BACKUP, end: { ...BACKUP.end, index: 99 } };
    expect(repeat(written, earlier)).toEqual([expect.stringContaining('will lack')]);
  });
});

describe('a rescue', () => {
  const choose = (machines: Machines, local: Copy[] = []) =>
    chooseNewest(listCopies(REQUEST, surveysOf(machines), local));

  it.each<[string, Copy, Copy]>([
    ['the longer log', copyOf({ index: 101 }), copyOf({}, { kind: 'archive' })],
    ['an archive that is ahead', copyOf(LATER, { kind: 'archive' }), copyOf()],
    ["the later term over a deposed leader's log", copyOf({ term: 6 }), copyOf(LATER)],
    ['the cluster that was used last', copyOf({ index: 9, timeMs: 61_000 }, { clusterId: 'new' }), copyOf()],
    ['an intact copy over an equal, damaged one', copyOf(), copyOf({}, { problem: 'it is corrupt' })],
    [
      'writes over an empty cluster',
      copyOf(),
      copyOf({ index: 0 }, { clusterId: 'empty', end: { ...LATER, term: 1 } }),
    ],
  ])('prefers %s', (_, newest, other) => {
    expect(choose({ a: { copies: [newest] }, b: { copies: [other] } }).host).toBe('a');
    expect(choose({ a: { copies: [other] }, b: { copies: [newest] } }).host).toBe('b');
  });

  it("takes the copy on the operator's computer if that is the newest", () => {
    expect(choose({ a: { copies: [copyOf()] }, b: null }, [copyOf(LATER, { kind: 'archive' })]).host).toBe('');
  });

  it('fails if no machine has data', () => expect(() => choose({})).toThrow('nothing was saved'));
});

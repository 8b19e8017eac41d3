import type { Backup, Copy, Request, Survey } from '../../../../src/cli/commands/push-step/messages.ts';

/** A cluster on the machines a, b and c, with the archiver on vault. */

export const REQUEST: Request = {
  cluster: 'test',
  bundleId: 'ours',
  nodeIds: [1, 2, 3],
  nodeHosts: ['a', 'b', 'c'],
  archiverHost: 'vault',
  walSegmentBytes: 32 * 1024 * 1024,
  configDir: '/etc/raftkv',
  dataDir: '/var/lib/raftkv',
  archiveDir: '/var/lib/raftkv-archive',
};

export const BACKUP: Backup = { clusterId: 'old', end: { index: 100, term: 5, timeMs: 60_000 }, items: 7, bytes: 900 };

/** By default, the copy has exactly the backup's data. */
export function copyOf(lastWrite: Partial<Copy['end']> = {}, rest: Partial<Copy> = {}): Copy {
  const end = { ...BACKUP.end, ...lastWrite };
  const identity = { path: '/var/lib/raftkv/node-1', clusterName: 'test', clusterId: 'old' };
  return { kind: 'node', ...identity, end, lastWrite: end, problem: '', ...rest };
}

export const BLANK_MACHINE: Survey = { bundleId: null, freeBytes: 2 ** 40, copies: [], restored: null };

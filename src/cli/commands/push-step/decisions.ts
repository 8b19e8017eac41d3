import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText } from '../../../base/format.ts';
import { formatTime } from '../../../replay/times.ts';
import { type Backup, type Copy, RECORD_FILE, type Request, type Survey } from './messages.ts';

/** Decides whether a restore may go ahead, and which copy of the data is the newest. */

/** The machines that were reached, by host. */
export type Surveys = ReadonlyMap<string, Survey>;

export interface HostedCopy extends Copy {
  /** Empty for the operator's computer. */
  readonly host: string;
}

export interface RestoreCheck {
  readonly backup: Backup;
  readonly discardNewer: boolean;
  /** Whether the restore has already stopped the services. */
  readonly isStopped: boolean;
}

const GUIDE = '"Recover from lost machines" in docs/guides/backup-and-restore.md';

/**
 * Returns warnings if the restore may go ahead.
 * @throws RaftkvError PEER_UNREACHABLE, WRONG_CLUSTER, DISK_FULL, DATA_DIR_NOT_EMPTY
 */
export function checkRestore(request: Request, surveys: Surveys, check: RestoreCheck): string[] {
  const { backup, discardNewer, isStopped } = check;
  const { nodeHosts, archiverHost } = request;
  const outcome = isStopped
    ? 'No data was changed, but the services are stopped. To start them as they were, run `./push.sh --start`.'
    : 'Nothing was changed.';
  const copies = listCopies(request, surveys);
  for (const host of nodeHosts) checkMachine(request, host, surveys.get(host), backup, outcome);

  const newer = copies.filter((copy) => isNewer(copy, backup));
  const restoredIds = [...surveys.values()].flatMap(({ restored }) =>
    restored !== null && isSameState(restored.backup, backup) ? restored.clusterId : [],
  );
  // A repeated command still has its --discard-newer, which was meant for the writes of the previous cluster.
  const sinceRestore = newer.filter(({ kind, clusterId }) => kind === 'node' && restoredIds.includes(clusterId));
  if (sinceRestore.length > 0) {
    throw new RaftkvError(
      'DATA_DIR_NOT_EMPTY',
      `this backup is already restored, and the restored cluster has new writes:\n${describeCopies(sinceRestore)}`,
      `${outcome} If that restore was interrupted, \`./push.sh --start\` finishes it. To return to this backup once more, ` +
        `delete ${join(request.dataDir, RECORD_FILE)} on ${nodeHosts.join(', ')}, and pass --discard-newer.`,
    );
  }
  if (newer.length > 0 && !discardNewer) {
    throw new RaftkvError(
      'DATA_DIR_NOT_EMPTY',
      `the backup ends at ${formatTime(backup.end.timeMs)}, so a restore would lose later writes:\n${describeCopies(newer)}`,
      `${outcome} To keep those writes, stop the applications, run \`./push.sh --rescue NEW_FILE\`, and restore that file. ` +
        `To restore without them, or without what a rescue cannot read, add --discard-newer. See ${GUIDE}.`,
    );
  }
  const warnings = newer.length > 0 ? [`the restored cluster will lack later writes:\n${describeCopies(newer)}`] : [];
  if (surveys.has(archiverHost)) return warnings;
  return [
    ...warnings,
    `${archiverHost} is unreachable, so its archive may have later writes. To make sure that backups resume, run: ./push.sh --package TARBALL --start ${archiverHost}`,
  ];
}

function checkMachine(
  request: Request,
  host: string,
  survey: Survey | undefined,
  backup: Backup,
  outcome: string,
): void {
  if (survey === undefined) {
    throw new RaftkvError(
      'PEER_UNREACHABLE',
      `cannot reach ${host} over SSH`,
      `${outcome} If the machine was reinstalled, run \`ssh-keygen -R ${host}\`. If it is gone for good, run \`raftkv bundle --remove ${host}\`.`,
    );
  }
  // A node keeps a snapshot while it writes the next one, and prepares a log file before the current one is full.
  const neededBytes = 2 * (backup.bytes + request.walSegmentBytes);
  if (survey.freeBytes >= neededBytes) return;
  throw new RaftkvError(
    'DISK_FULL',
    `${request.dataDir} on ${host} has ${bytesText(survey.freeBytes)} free, but needs ${bytesText(neededBytes)} beside the old data`,
    `${outcome} Free some space, or enlarge the disk.`,
  );
}

const isSameState = (a: Backup, b: Backup): boolean => a.clusterId === b.clusterId && isDeepStrictEqual(a.end, b.end);

/**
 * Only time can be compared across cluster ids. Within one, the index also counts, because entries can share a
 * millisecond. A higher index from an earlier term than the backup's was never committed.
 */
function isNewer({ clusterId, lastWrite, problem }: Copy, backup: Backup): boolean {
  const { index, term, timeMs } = backup.end;
  if (problem !== '' || lastWrite.timeMs > timeMs) return true;
  return clusterId === backup.clusterId && lastWrite.index > index && lastWrite.term >= term;
}

/**
 * Returns the copies that have, or may have, writes of this cluster.
 * @throws RaftkvError WRONG_CLUSTER if a machine belongs to another cluster
 */
export function listCopies(request: Request, surveys: Surveys, local: readonly Copy[] = []): HostedCopy[] {
  const isForeign = ({ clusterName }: Copy) => clusterName !== '' && clusterName !== request.cluster;
  for (const [host, { bundleId, copies }] of surveys) {
    const hasForeignNode = copies.some((copy) => copy.kind === 'node' && isForeign(copy));
    if (!hasForeignNode && (bundleId === null || bundleId === request.bundleId)) continue;
    throw new RaftkvError(
      'WRONG_CLUSTER',
      `${host} has the configuration or data of another cluster, so its data was not touched`,
      `Run push.sh from the directory that installed it. Only if that cluster is retired: stop its raftkv services, and move ${request.configDir} and ${request.dataDir} away.`,
    );
  }
  return [
    ...[...surveys].flatMap(([host, { copies }]) => copies.map((copy) => ({ ...copy, host }))),
    ...local.map((copy) => ({ ...copy, host: '' })),
  ].filter((copy) => !isForeign(copy) && (copy.lastWrite.index > 0 || copy.problem !== ''));
}

/**
 * Picks the cluster id that was in use last, and then its most up-to-date log, as an election would. Time alone could
 * pick a deposed leader, which keeps stamping writes that are never committed.
 * @throws RaftkvError BACKUP_INVALID if no copy has a readable write
 */
export function chooseNewest(copies: readonly HostedCopy[]): HostedCopy {
  const readable = copies.filter(({ lastWrite }) => lastWrite.index > 0);
  const latest = readable.toSorted((a, b) => a.end.timeMs - b.end.timeMs).at(-1);
  const isDamaged = ({ problem }: Copy) => Number(problem !== '');
  const newest = readable
    .filter(({ clusterId }) => clusterId === latest?.clusterId)
    .toSorted((a, b) => a.end.term - b.end.term || a.end.index - b.end.index || isDamaged(b) - isDamaged(a))
    .at(-1);
  if (newest !== undefined) return newest;
  throw new RaftkvError(
    'BACKUP_INVALID',
    'no machine that was reached has readable writes of this cluster; nothing was saved',
    `Pass a copy of the archive with --archive, or restore a backup file. See ${GUIDE}.`,
  );
}

export const locationOf = ({ host, path }: HostedCopy): string => (host === '' ? path : `${host}:${path}`);

export function describeCopies(copies: readonly HostedCopy[]): string {
  const describe = ({ clusterId, lastWrite, problem }: Copy) => [
    ...(lastWrite.index > 0 ? [`writes up to ${formatTime(lastWrite.timeMs)} (entry ${lastWrite.index})`] : []),
    ...(clusterId === '' ? [] : [`cluster id ${clusterId}`]),
    ...(problem === '' ? [] : [`unreadable data, which may be newer: ${problem}`]),
  ];
  return copies.map((copy) => `  ${locationOf(copy)}: ${describe(copy).join(', ')}`).join('\n');
}

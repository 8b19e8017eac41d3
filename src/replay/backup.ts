import { writeState } from '../offline/bootstrap.ts';
import { createVoterConfiguration, encodeConfiguration } from '../raft/state/configuration.ts';
import type { Configuration, NodeId } from '../raft/state/types.ts';
import { fileDisk } from '../storage/disk/disk.ts';
import { writeSnapshotFile } from '../storage/snapshots/writer.ts';
import type { History } from './history.ts';
import type { Replayed } from './replay.ts';

/** A backup's configuration holds the cluster id and must have a voter, even if the replay has seen no members. */
const PLACEHOLDER_VOTER = 1;

/** Whether a backup's members are a placeholder. A cluster records the data directory of every real voter. */
export function hasPlaceholderMembers({ details }: Configuration): boolean {
  return details.every(
    ({ id, address, directoryId }) => id === PLACEHOLDER_VOTER && address === null && directoryId === 0,
  );
}

/**
 * Writes a replayed state as an ordinary backup. A failure leaves no file behind.
 * @param configuredVoters recorded if the replay has seen no members
 */
export async function writeBackup(
  path: string,
  { clusterName, clusterId }: Pick<History, 'clusterName' | 'clusterId'>,
  replayed: Replayed,
  configuredVoters: readonly NodeId[] = [PLACEHOLDER_VOTER],
): Promise<void> {
  const { stateMachine, term, logDigest } = replayed;
  const isKnown = replayed.configuration.voters.length > 0;
  const configuration = encodeConfiguration(
    isKnown ? replayed.configuration : createVoterConfiguration(configuredVoters, [], clusterId),
    0,
  );
  const head = { index: stateMachine.appliedIndex, term, logDigest, configuration, clusterName };
  await writeSnapshotFile(fileDisk, path, head, (write) => writeState(stateMachine, write));
}

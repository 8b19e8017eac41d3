import { writeState } from '../offline/bootstrap.ts';
import { createVoterConfiguration, encodeConfiguration } from '../raft/state/configuration.ts';
import type { NodeId } from '../raft/state/types.ts';
import { fileDisk } from '../storage/disk/disk.ts';
import { writeSnapshotFile } from '../storage/snapshots/writer.ts';
import type { History } from './history.ts';
import type { Replayed } from './replay.ts';

/**
 * Writes a replayed state as an ordinary backup. A failure leaves no file behind.
 * @param defaultVoters recorded if the replay has not seen a configuration. A backup needs one, although only
 *   `snapshot inspect` uses its members.
 */
export async function writeBackup(
  path: string,
  { clusterName, clusterId }: Pick<History, 'clusterName' | 'clusterId'>,
  replayed: Replayed,
  defaultVoters: readonly NodeId[],
): Promise<void> {
  const { stateMachine, term, logDigest } = replayed;
  const isKnown = replayed.configuration.voters.length > 0;
  const configuration = encodeConfiguration(
    isKnown ? replayed.configuration : createVoterConfiguration(defaultVoters, [], clusterId),
    0,
  );
  const head = { index: stateMachine.appliedIndex, term, logDigest, configuration, clusterName };
  await writeSnapshotFile(fileDisk, path, head, (write) => writeState(stateMachine, write));
}

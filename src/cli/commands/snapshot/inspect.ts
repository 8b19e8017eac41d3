import { formatCountWithNoun } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { hasPlaceholderMembers } from '../../../replay/backup.ts';
import { readBackup, staleNote } from '../../history/backup-file.ts';
import { jsonText, print } from '../../terminal/output.ts';

/** `raftkv snapshot inspect`: verifies a backup and prints a summary. @throws RaftkvError see `readBackup` */
export async function snapshotInspectCommand(file: string, { json }: { readonly json: boolean }): Promise<void> {
  const { head, configuration, state } = await readBackup(file);
  const { clusterName, writer, index, term, byteLength, chunks, isStale } = head;
  const { clusterId, learners } = configuration;
  const voters = hasPlaceholderMembers(configuration) ? [] : configuration.voters;
  const { items, storeBytes, timeMs } = state;
  const records = state.requestRecords.store;
  const facts = {
    cluster: clusterName,
    clusterId,
    writer,
    isStale,
    index,
    term,
    byteLength,
    chunks,
    items,
    storeBytes,
    requestIds: { count: records.items, bytes: records.bytes },
    timeMs,
    voters,
    learners,
  };
  if (json) {
    print(jsonText(facts));
    return;
  }
  const lines = [
    ['cluster', printable(clusterName)],
    ['id', clusterId],
    ...(writer === '' ? [] : [['made by', `raftkv ${printable(writer)}`]]),
    ['up to', `entry ${index} of term ${term}`],
    [
      'taken at',
      timeMs === 0 ? 'unknown: the cluster had no writes' : `${new Date(timeMs).toISOString()} (the cluster's time)`,
    ],
    ['items', `${items}, using ${storeBytes} bytes in memory`],
    ...(records.items > 0
      ? [['records', `${formatCountWithNoun(records.items, 'request ID')}, using ${records.bytes} bytes in memory`]]
      : []),
    ['file', `${byteLength} bytes in ${chunks} chunks`],
    ['voters', voters.length === 0 ? 'unknown: a restore takes them from cluster.json' : voters.join(', ')],
    ...(learners.length > 0 ? [['learners', learners.join(', ')]] : []),
  ];
  const text = lines.map(([name = '', value]) => `${name.padEnd(9)} ${value}`).join('\n');
  print(`${text}\n\nThe file is intact.\n${staleNote(head, timeMs)}`);
}

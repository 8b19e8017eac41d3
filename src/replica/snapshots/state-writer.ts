import { encodeConfiguration } from '../../raft/state/configuration.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotInfo, SnapshotWriter } from '../../storage/snapshots/types.ts';
import type { Loop } from '../node-loop.ts';
import type { Mutating } from '../parts.ts';

/** Nothing was promised of a snapshot that is not finished, so a full disk does not end the node. */
type WriteOutcome = SnapshotInfo | 'abandoned' | 'diskFull';

/**
 * Writes a snapshot of the state as it is at this call, one chunk in each turn. No entry may be applied in part now.
 * All that it needs of the core, it takes before it waits for the first time.
 */
export async function writeState(
  parts: Mutating<'snapshots' | 'stateMachine'>,
  loop: Loop,
  isWanted: () => boolean,
): Promise<WriteOutcome> {
  const { stateMachine, snapshots, observer, limits } = parts;
  const { log, configurations } = loop.core;
  const index = stateMachine.appliedIndex;
  const term = log.termAt(index);
  const members = configurations.asOf(index);
  // A new node has not received an entry with a configuration yet.
  if (members.voters.length === 0) return 'abandoned';
  const head = { index, term, configuration: encodeConfiguration(members, 0), logDigest: log.digestAt(index) };
  observer?.snapshotBegins(index);
  // This ends a digest that `StateCheck` is computing: the state has one iterator at a time.
  const iterator = stateMachine.beginSnapshot();
  let writer: SnapshotWriter | null = null;
  try {
    writer = await snapshots.write(head);
    for (;;) {
      await loop.longWorkTurn();
      // A received snapshot that replaces the state closes the iterator.
      if (!iterator.isOpen || !isWanted()) break;
      const chunk = iterator.next(limits.snapshotChunkBytes);
      if (chunk === null) return await writer.finish();
      await writer.write(chunk);
    }
    await writer.abandon();
    return 'abandoned';
  } catch (error) {
    await writer?.abandon().catch(() => {});
    if (isDiskFull(error)) return 'diskFull';
    throw error;
  } finally {
    iterator.close();
  }
}

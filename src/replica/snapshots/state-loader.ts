import { RaftkvError } from '../../base/errors.ts';
import { COUNT_MAX } from '../../base/uint64.ts';
import { SnapshotLoader } from '../../kv/snapshot.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { ClusterId, Configuration } from '../../raft/state/types.ts';
import type { SnapshotHead, SnapshotReader } from '../../storage/snapshots/types.ts';
import { areDifferentClusters } from '../../transport/handshake.ts';

/**
 * Loads the state from a snapshot file while the file is verified. So a received file gets its name only if this node
 * can begin with it, and at a start a file that can't be loaded is damage like any other.
 */
export class StateLoader implements SnapshotReader {
  readonly #clusterId: ClusterId;
  readonly #loader = new SnapshotLoader();
  #loaded: { readonly configuration: Configuration; readonly stateMachine: StateMachine } | null = null;

  /** @param clusterId the cluster id of this node's directory; empty if it has none */
  constructor(clusterId: ClusterId) {
    this.#clusterId = clusterId;
  }

  chunk(bytes: Buffer): void {
    this.#loader.push(bytes);
  }

  /** @throws RaftkvError SNAPSHOT_DAMAGED */
  end({ index, term, configuration: bytes }: SnapshotHead): void {
    if (index > COUNT_MAX || term > COUNT_MAX)
      throw corruptSnapshotError(index, `is of term ${term}, and no later one could follow`);
    const configuration = readConfiguration(index, bytes);
    if (areDifferentClusters(configuration.clusterId, this.#clusterId))
      throw corruptSnapshotError(index, `belongs to another history, ${configuration.clusterId}`);
    this.#loaded = { configuration, stateMachine: this.#loader.finish(index) };
  }

  /** What the snapshot contains. To be asked for once the file is verified. */
  get loaded(): { readonly configuration: Configuration; readonly stateMachine: StateMachine } {
    if (this.#loaded === null) throw new RaftkvError('INVARIANT_BROKEN', 'a snapshot was used before it was verified');
    return this.#loaded;
  }
}

function readConfiguration(index: number, bytes: Buffer): Configuration {
  try {
    return decodeConfiguration(bytes, 0);
  } catch (error) {
    if (!(error instanceof RaftkvError) || error.code !== 'MESSAGE_INVALID') throw error;
    throw corruptSnapshotError(index, `can't be used: ${error.message}`);
  }
}

function corruptSnapshotError(index: number, what: string): RaftkvError {
  return new RaftkvError(
    'SNAPSHOT_DAMAGED',
    `the snapshot of entry ${index} ${what}`,
    'A member of a cluster gets another one from its leader; for a backup, use another copy.',
  );
}

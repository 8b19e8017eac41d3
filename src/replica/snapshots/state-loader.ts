import { RaftkvError } from '../../base/errors.ts';
import { COUNTER_VALUE_MAX } from '../../base/uint64.ts';
import { SnapshotLoader } from '../../kv/snapshot.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { ClusterId, Configuration } from '../../raft/state/types.ts';
import type { SnapshotHead, SnapshotReader } from '../../storage/snapshots/types.ts';
import { areDifferentClusters } from '../../transport/handshake.ts';

/**
 * Loads the state from a snapshot file while the file is being verified. A received file is therefore renamed into
 * place only if this node could start from it, and at startup an unloadable file is treated like any other corruption.
 */
export class StateLoader implements SnapshotReader {
  readonly #clusterId: ClusterId;
  readonly #loader = new SnapshotLoader();
  #loaded: { readonly configuration: Configuration; readonly stateMachine: StateMachine } | null = null;

  /** @param clusterId the cluster id of this node's data directory, or empty if it has none */
  constructor(clusterId: ClusterId) {
    this.#clusterId = clusterId;
  }

  chunk(bytes: Buffer): void {
    this.#loader.push(bytes);
  }

  /** @throws RaftkvError SNAPSHOT_DAMAGED */
  end({ index, term, configuration: bytes }: SnapshotHead): void {
    if (index > COUNTER_VALUE_MAX || term > COUNTER_VALUE_MAX)
      throw corruptSnapshotError(index, `has an index or term (${term}) out of range`);
    const configuration = readConfiguration(index, bytes);
    if (areDifferentClusters(configuration.clusterId, this.#clusterId))
      throw corruptSnapshotError(index, `belongs to a different cluster, ${configuration.clusterId}`);
    this.#loaded = { configuration, stateMachine: this.#loader.finish(index) };
  }

  /** The snapshot's contents. Available only after the file has been verified. */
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
    'A cluster member fetches a new snapshot from its leader. If this is a backup, use another copy.',
  );
}

import { isError, RaftkvError } from '../base/errors.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { Entry } from '../raft/state/types.ts';
import { replay } from '../replay/replay.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import { fileDisk } from '../storage/disk/disk.ts';
import { type Catalog, type Chain, chainsOf, isMissingFile } from './catalog.ts';
import type { BaseFile } from './files.ts';
import { ArchiveHistory } from './history.ts';

/** The state digest that the running cluster had after an entry. */
export interface ClusterDigest {
  readonly index: number;
  readonly digest: string;
}

export interface Verification {
  /** How many bases equal the state that replaying the log before them produces. */
  matchingBases: number;
  /** Whether the replay reached the cluster's digest and matched it. */
  matchesCluster: boolean;
  readonly problems: string[];
}

/**
 * Replays every entry of a catalog, from each base to the next, and compares the result with that base and with the
 * cluster's digest. Only one state is in memory at a time.
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function verifyByReplay(
  catalog: Catalog,
  cluster: ClusterDigest | null,
  onProgress: (index: number) => void = () => {},
): Promise<Verification> {
  const result: Verification = { matchingBases: 0, matchesCluster: false, problems: [] };
  const history = new ArchiveHistory(fileDisk, catalog);
  const compareWithCluster = (state: StateMachine) => {
    if (state.appliedIndex !== cluster?.index) return;
    result.matchesCluster = state.hash() === cluster.digest;
    if (!result.matchesCluster)
      result.problems.push(`the state after entry ${cluster.index} differs from the cluster's`);
  };
  /** Returns the digest at `lastIndex`. `expected` is the digest that the previous replay ended with. */
  const replayFrom = async (base: BaseFile, lastIndex: number, expected: string | null) => {
    const createApplier = (state: StateMachine) => {
      if (expected !== null && state.hash() === expected) result.matchingBases++;
      else if (expected !== null) result.problems.push(`${base.path} differs from the replayed log that leads to it`);
      compareWithCluster(state);
      return (entry: Entry) => {
        applyEntry(state, entry);
        compareWithCluster(state);
      };
    };
    const options = { from: { index: base.position.index }, createApplier, onProgress };
    try {
      return (await replay(history, { index: lastIndex }, options)).stateMachine.hash();
    } catch (error) {
      const isProblem = error instanceof RaftkvError ? error.code !== 'FORMAT_UNSUPPORTED' : isMissingFile(error);
      if (!isProblem || !isError(error)) throw error;
      result.problems.push(`entries ${base.position.index + 1} to ${lastIndex} cannot be replayed: ${error.message}`);
      return null;
    }
  };
  for (const chain of chainsOf(catalog)) {
    let digest: string | null = null;
    for (const { base, lastIndex } of segmentsOf(chain)) digest = await replayFrom(base, lastIndex, digest);
  }
  return result;
}

function segmentsOf({ bases, end }: Chain) {
  return bases.map((base, i) => ({ base, lastIndex: (bases[i + 1]?.position ?? end).index }));
}

import { nextRelease } from '../../releases/next.ts';
import { adapterMutants } from './adapter-mutants.ts';
import { authorMutants } from './author-mutants.ts';
import { backlogMutants } from './backlog-mutants.ts';
import { boundMutants } from './bound-mutants.ts';
import { callMutants } from './call-mutants.ts';
import { clientMutants } from './client-mutants.ts';
import { coordinationMutants } from './coordination-mutants.ts';
import { floodMutants } from './flood-mutants.ts';
import { levelMutants } from './level-mutants.ts';
import { memberMutants } from './member-mutants.ts';
import { mirrorMutants } from './mirror-mutants.ts';
import type { Change, Mutant } from './mutant.ts';
import { nodeMutants } from './node-mutants.ts';
import { onceMutants } from './once-mutants.ts';
import { changed } from './patched.ts';
import { programMutants } from './program-mutants.ts';
import { quotaMutants } from './quota-mutants.ts';
import { raftMutants } from './raft-mutants.ts';
import { requestIdMutants } from './request-id-mutants.ts';
import { serverMutants } from './server-mutants.ts';
import { sessionMutants } from './session-mutants.ts';
import { snapshotMutants } from './snapshot-mutants.ts';
import { storageMutants } from './storage-mutants.ts';
import { transactionMutants } from './transaction-mutants.ts';
import { withdrawalMutants } from './withdrawal-mutants.ts';

export const allMutants: readonly Mutant[] = [
  ...raftMutants,
  ...memberMutants,
  ...nodeMutants,
  ...snapshotMutants,
  ...storageMutants,
  ...sessionMutants,
  ...authorMutants,
  ...transactionMutants,
  ...boundMutants,
  ...levelMutants,
  ...mirrorMutants,
  ...serverMutants,
  ...floodMutants,
  ...withdrawalMutants,
  ...clientMutants,
  ...callMutants,
  ...backlogMutants,
  ...coordinationMutants,
  ...onceMutants,
  ...adapterMutants,
  ...programMutants,
  ...quotaMutants,
  ...requestIdMutants,
];

export function changesOf(mutant: Mutant): readonly Change[] {
  return mutant.also === undefined ? [mutant] : [mutant, mutant.also];
}

/**
 * Returns the files below `src/` that the mutant changes, with their new text. Throws if a change does not match
 * exactly once.
 */
export function patched(mutant: Mutant): ReadonlyMap<string, string> {
  const before = mutant.mixed === 'newer' ? nextRelease : [];
  return changed(`mutant ${mutant.name}`, [...before, ...changesOf(mutant)]);
}

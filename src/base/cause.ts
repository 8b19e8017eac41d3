/** A sentence about a node's state, with the code that programs decide on. docs/reference/admin-api.md lists them. */
export interface Cause {
  readonly code: CauseCode | '';
  readonly text: string;
}

export type CauseCode =
  // Why a node is not ready, if it has no health problem.
  | 'loadingLog'
  | 'noLeader'
  | 'catchingUp'
  | 'leaving'
  | 'stopping'
  // What a node without data is waiting for.
  | 'notAdded'
  | 'overlookedData'
  | 'unknownToPeers'
  | 'bootstrapping'
  | 'awaitingLeader'
  | 'awaitingMembers'
  // Health problems and warnings.
  | 'nodeListConflict'
  | 'clusterIdMismatch'
  | 'addressMismatch'
  | 'quorumLost'
  | 'diverged'
  | 'lowLevel'
  | 'diskFull'
  | 'full'
  | 'clockSkew'
  | 'accessDiffers'
  | 'reloadFailed'
  // What follows from comparing the nodes' reports.
  | 'unreachable'
  | 'notConnected'
  | 'lagging'
  | 'memberChange'
  | 'certificateExpiry'
  | 'nearlyFull';

export const NO_CAUSE: Cause = { code: '', text: '' };

/** An empty `text` means that the cause does not apply. */
export const causeOf = (code: CauseCode, text: string): Cause => (text === '' ? NO_CAUSE : { code, text });

export const firstCause = (...causes: readonly Cause[]): Cause => causes.find(({ text }) => text !== '') ?? NO_CAUSE;

/** Drops the causes that do not apply, and repetitions. */
export function distinctCauses<Each extends { readonly text: string }>(causes: readonly Each[]): Each[] {
  return causes.filter(({ text }, i) => text !== '' && causes.findIndex((other) => other.text === text) === i);
}

/** `canAdd` is false without a leader, when the advice could not be followed. */
export const describeNotAdded = (subject: string, id: number, canAdd: boolean): string =>
  `${subject} is not a member of the cluster${canAdd ? `; to add it: raftkv member add ${id}` : ''}`;

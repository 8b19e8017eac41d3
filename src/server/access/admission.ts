import type { Replica } from '../../replica/replica.ts';
import { type Command, commandSpecOf, type LevelRejection } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { authorize } from './authorization.ts';
import type { User } from './credentials.ts';
import type { Denial, Denials } from './denials.ts';
import type { FlushGuard } from './flush-guard.ts';

/** `admitted`, or why a request must not run now. The last three are explained with the command table's level rule. */
export type AdmissionVerdict =
  | 'admitted'
  | Denial
  | 'flushDisabled'
  /**
   * The node lacks the command's cluster level, but may only be behind, for example after a restart. Falling back now
   * could turn a write that keeps the old value into a `set`, which deletes it if the store is full. Perform a
   * linearizable read, and ask again.
   */
  | 'levelUnknown'
  | LevelRejection
  | 'unavailable'
  | 'catchUp';

export interface Client {
  readonly remoteAddress: string;
  /** The user of the current request; null if the node has no `authFile`. */
  readonly user: User | null;
  /** Whether the node has caught up with the leader for this client, and so knows the cluster level. */
  readonly hasCaughtUp: boolean;
}

type ClusterLevelSource = Pick<Replica, 'mayPropose' | 'status'>;

interface AdmissionHost {
  readonly replica: ClusterLevelSource;
  readonly flushGuard: Pick<FlushGuard, 'admit'>;
  readonly denials: Pick<Denials, 'record'>;
}

/**
 * Decides whether a request may run. Call it once per request, before anything is read or proposed. If the user's
 * grants or the cluster level call for a fallback, the fallback replaces `request.command`.
 * @param input the buffer that the request's ranges refer to
 */
export function admit(request: Request, input: Buffer, client: Client, host: AdmissionHost): AdmissionVerdict {
  const { user } = client;
  if (user !== null && user.grants !== null) {
    const missing = authorize(request, input, user.grants);
    const denial = missing === null ? null : host.denials.record(user, client.remoteAddress, missing);
    if (denial !== null) return denial;
  }
  const { replica, flushGuard } = host;
  const { kind, keys, op, level } = commandSpecOf(request.command);
  if (kind === 'write' && keys === 'all' && !flushGuard.admit(client, request.argLow)) return 'flushDisabled';
  const { whenBelowMin: below } = level;
  if (below === 'admit') return 'admitted';
  if (below === 'unavailable' || below === 'catchUp') return op !== null && replica.mayPropose(op) ? 'admitted' : below;
  if (hasClusterLevel(request.command, replica)) return 'admitted';
  // A numbered write belongs to a session, and opening the session has made the node catch up.
  if (!client.hasCaughtUp && request.number === 0) return 'levelUnknown';
  if (typeof below === 'object') return below;
  request.command = below;
  return 'admitted';
}

/** Whether `admit` would deny this write for lack of a permission. Counts and logs nothing. */
export function wouldDeny(write: Request, input: Buffer, { user }: Client): boolean {
  return user?.grants?.isEnforced === true && authorize(write, input, user.grants) !== null;
}

/** `mayPropose` is cheaper than `status`, but it is also false while the disks are full. */
function hasClusterLevel(command: Command, cluster: ClusterLevelSource): boolean {
  const { op, level } = commandSpecOf(command);
  return (op !== null && cluster.mayPropose(op)) || cluster.status().level >= level.min;
}

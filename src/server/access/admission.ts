import { REQUEST_ID_LEVEL } from '../../base/versions.ts';
import { Op } from '../../kv/operations/operations.ts';
import type { Replica } from '../../replica/replica.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { Command, commandSpecOf, type LevelRejection } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { authorize, downgrade } from './authorization.ts';
import type { User } from './credentials.ts';
import type { Denial, Denials } from './denials.ts';
import type { FlushGuard } from './flush-guard.ts';
import type { FailedSync, QuotaCheck } from './quota-check.ts';
import type { QuotaRejection } from './quotas.ts';

/** Why a request must not run. It is also the reply. */
export type Rejection = Denial | QuotaRejection | LevelRejection | 'flushDisabled' | 'transactionsUnavailable';

export type AdmissionVerdict =
  /** The request runs as this command: the requested one, or a fallback for the user's grants or the cluster level. */
  | Command
  | Rejection
  /**
   * The node lacks the command's cluster level, but may only be behind, for example after a restart. Falling back now
   * could turn a write that keeps the old value into a `set`, which deletes it if the store is full. Perform a
   * linearizable read, and ask again.
   */
  | 'levelUnknown'
  /** See `QuotaVerdict`. */
  | 'mustWait'
  | FailedSync
  /** See the command table's level rule. */
  | 'catchUp';

export interface Client {
  readonly remoteAddress: string;
  /** The user of the current request; null if the node has no `authFile`. */
  readonly user: User | null;
  /** Whether the node has caught up with the leader for this client, and so knows the cluster level. */
  readonly hasCaughtUp: boolean;
  readonly quotaCheck: Pick<QuotaCheck, 'admit'>;
}

type ClusterLevelSource = Pick<Replica, 'mayPropose' | 'status'>;

interface AdmissionHost {
  readonly replica: ClusterLevelSource;
  readonly flushGuard: Pick<FlushGuard, 'admit'>;
  readonly denials: Pick<Denials, 'record'>;
}

/**
 * Decides whether a request may run, and as which command. It leaves the request unchanged, but logs denials and
 * flushes, and reserves space in quotas. Call it before anything is read or proposed.
 * @param input the buffer that the request's ranges refer to
 */
export function admit(
  requested: Command,
  request: Request,
  input: Buffer,
  client: Client,
  host: AdmissionHost,
): AdmissionVerdict {
  const { user } = client;
  let command = requested;
  if (user !== null && user.grants !== null) {
    command = downgrade(requested, request, input, user.grants);
    const missing = authorize(command, request, input, user.grants);
    const denial = missing === null ? null : host.denials.record(user, client.remoteAddress, missing);
    if (denial !== null) return denial;
  }
  const { permission } = commandSpecOf(command);
  if (permission === 'flush' && !host.flushGuard.admit(client, request.argLow)) return 'flushDisabled';
  const verdict = applyLevelRule(command, request, client, host.replica);
  return isAdmitted(verdict) ? (client.quotaCheck.admit(verdict, request, input) ?? verdict) : verdict;
}

function applyLevelRule(
  command: Command,
  request: Request,
  client: Client,
  replica: ClusterLevelSource,
): AdmissionVerdict {
  const { op, level } = commandSpecOf(command);
  const { whenBelowMin } = level;
  if (whenBelowMin === 'admit') return command;
  // The commands of an HTTP transaction arrive together, and some need a higher level than the transaction itself.
  if (command === Command.transact) {
    for (const part of argumentOf(request, 'transaction').commands) {
      if (commandSpecOf(part).level.min <= level.min) continue;
      const verdict = applyLevelRule(part, request, client, replica);
      if (!isAdmitted(verdict)) return verdict;
    }
  }
  if (typeof whenBelowMin === 'string') return op !== null && replica.mayPropose(op) ? command : whenBelowMin;
  if (hasClusterLevel(command, replica)) return command;
  // A numbered write belongs to a session, and opening the session has made the node catch up.
  return client.hasCaughtUp || request.number > 0 ? whenBelowMin : 'levelUnknown';
}

const REQUEST_IDS_NEED_UPGRADE: LevelRejection = { kind: 'needsUpgrade', action: 'use request IDs' };

/** The level rule of a write with a request ID. It precedes `admit`, because even a rejection goes through the log. */
export function admitRequestId(client: Client, cluster: ClusterLevelSource): LevelRejection | 'levelUnknown' | null {
  if (cluster.mayPropose(Op.withRequestId) || cluster.status().level >= REQUEST_ID_LEVEL) return null;
  return client.hasCaughtUp ? REQUEST_IDS_NEED_UPGRADE : 'levelUnknown';
}

export function isAdmitted(verdict: AdmissionVerdict): verdict is Command {
  return typeof verdict === 'number';
}

/** Whether `admit` would deny this write for lack of a permission. Counts and logs nothing. */
export function wouldDeny(write: Request, input: Buffer, { user }: Client): boolean {
  return user?.grants?.isEnforced === true && authorize(write.command, write, input, user.grants) !== null;
}

/** `mayPropose` is cheaper than `status`, but it is also false while the disks are full. */
function hasClusterLevel(command: Command, cluster: ClusterLevelSource): boolean {
  const { op, level } = commandSpecOf(command);
  return (op !== null && cluster.mayPropose(op)) || cluster.status().level >= level.min;
}

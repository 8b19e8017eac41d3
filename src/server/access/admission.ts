import { type Command, commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { authorize, downgrade } from './authorization.ts';
import type { User } from './credentials.ts';
import type { Denial, Denials } from './denials.ts';
import type { FlushGuard } from './flush-guard.ts';
import type { FailedSync, QuotaCheck } from './quota-check.ts';
import type { QuotaRejection } from './quotas.ts';

/** Why a request must not run. It is also the reply. */
export type Rejection = Denial | QuotaRejection | 'flushDisabled';

export type AdmissionVerdict =
  /** The request runs as this command: the requested one, or a fallback for the user's grants. */
  | Command
  | Rejection
  /** See `QuotaVerdict`. */
  | 'mustWait'
  | FailedSync;

export interface Client {
  readonly remoteAddress: string;
  /** The user of the current request; null if the node has no `authFile`. */
  readonly user: User | null;
  readonly quotaCheck: Pick<QuotaCheck, 'admit'>;
}

interface AdmissionHost {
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
  return client.quotaCheck.admit(command, request, input) ?? command;
}

export function isAdmitted(verdict: AdmissionVerdict): verdict is Command {
  return typeof verdict === 'number';
}

/** Whether `admit` would deny this write for lack of a permission. Counts and logs nothing. */
export function wouldDeny(write: Request, input: Buffer, { user }: Client): boolean {
  return user?.grants?.isEnforced === true && authorize(write.command, write, input, user.grants) !== null;
}

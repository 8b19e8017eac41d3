/** Decides what happens to a call whose attempt has no usable response. */
import type { Call } from './call.ts';

export type AttemptFailure =
  /** A health check has found a better node, before the node timeout. The response may still arrive. */
  | 'node-suspected'
  /** The node timeout has passed. The response may still arrive. */
  | 'node-timed-out'
  /** The connection has closed, or the node has reported an unknown outcome. */
  | 'response-lost';

type Recovery =
  | 'resend'
  /** Keep waiting for the response. */
  | 'wait'
  /** Keep waiting for the response, but let later calls for the same keys overtake this one. */
  | 'wait-unordered'
  | 'fail';

type ResendRisk =
  /** A numbered or idempotent write, or a read that depends on no write. */
  | 'none'
  /** A read or a check may overtake the write that it must see. */
  | 'reordering'
  /** A write without a session may take effect twice. Even a `set` could then replace a newer, acknowledged value. */
  | 'duplication';

const RECOVERIES: Record<ResendRisk, Record<AttemptFailure, Recovery>> = {
  none: { 'node-suspected': 'resend', 'node-timed-out': 'resend', 'response-lost': 'resend' },
  reordering: { 'node-suspected': 'wait', 'node-timed-out': 'resend', 'response-lost': 'resend' },
  duplication: { 'node-suspected': 'wait', 'node-timed-out': 'wait-unordered', 'response-lost': 'fail' },
};

export function chooseRecovery(call: Call, failure: AttemptFailure): Recovery {
  return RECOVERIES[resendRiskOf(call)][failure];
}

function resendRiskOf(call: Call): ResendRisk {
  if (call.isNumbered || call.isIdempotentWrite || call.route === 'reads') return 'none';
  return call.changesData ? 'duplication' : 'reordering';
}

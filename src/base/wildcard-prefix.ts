import { RaftkvError } from './errors.ts';

/**
 * Checks a prefix that has selected nothing, so that a pattern such as `config:*` does not pass for a success.
 * Keys may contain `*`, so a prefix that selects something is always valid.
 * @throws RaftkvError REQUEST_REFUSED if the prefix ends in `*`
 */
export function rejectWildcardPrefix(prefix: string): void {
  if (!prefix.endsWith('*')) return;
  throw new RaftkvError(
    'REQUEST_REFUSED',
    `nothing was found with the prefix ${JSON.stringify(prefix)}, and * is not a wildcard`,
    'Leave out the *. A prefix selects every key that starts with it.',
  );
}

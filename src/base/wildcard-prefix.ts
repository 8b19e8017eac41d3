import { RaftkvError } from './errors.ts';

/**
 * Checks a prefix that has selected nothing, so that a pattern such as `user:*:cart` does not pass for a success.
 * Keys may contain `*`, so a prefix that selects something is always valid.
 * @throws RaftkvError REQUEST_REFUSED if the prefix contains `*`
 */
export function rejectWildcardPrefix(prefix = ''): void {
  if (!prefix.includes('*')) return;
  throw new RaftkvError(
    'REQUEST_REFUSED',
    `nothing was found with the prefix ${JSON.stringify(prefix)}, and * is not a wildcard`,
    'Leave out the * and any text after it, but only if you mean every key that starts with the text before it.',
  );
}

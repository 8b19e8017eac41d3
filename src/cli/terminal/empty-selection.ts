import { rejectWildcardPrefix } from '../../base/wildcard-prefix.ts';
import { printWildcardHint } from './output.ts';

/**
 * Every command calls this when the prefix that the user typed has selected nothing, before it prints a result.
 * @throws RaftkvError see `rejectWildcardPrefix`
 */
export function checkEmptySelection(prefix = ''): void {
  rejectWildcardPrefix(prefix);
  printWildcardHint(prefix);
}

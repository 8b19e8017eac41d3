import { RaftkvError } from '../../base/errors.ts';
import { printable } from '../../base/printable.ts';
import { keyText } from '../terminal/output.ts';

/**
 * Checks a `--prefix` that matched nothing, so that a pattern such as `config:*` does not pass for a success.
 * A key may contain `*`, so the prefix counts as a mistake only if there are keys that the pattern could have meant.
 * @param prefix a latin1 string
 * @param subject what the prefix was compared with
 * @throws RaftkvError REQUEST_REFUSED
 */
export async function rejectWildcardPrefix(
  prefix: string,
  hasKeysWith: (prefix: string) => boolean | Promise<boolean>,
  subject = 'key',
): Promise<void> {
  const [start = ''] = prefix.split('*', 1);
  if (start === prefix || !(await hasKeysWith(start))) return;
  const quote = (text: string) => printable(JSON.stringify(keyText(text)));
  throw new RaftkvError(
    'REQUEST_REFUSED',
    `no ${subject} starts with ${quote(prefix)}, and * is not a wildcard; nothing was written`,
    start === ''
      ? 'To select all keys, leave out --prefix.'
      : `To select all keys that start with ${quote(start)}, pass that to --prefix.`,
  );
}

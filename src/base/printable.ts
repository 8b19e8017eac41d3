/** Escapes untrusted text in errors, logs and terminal output. */

/**
 * Characters that can control a terminal or hide text: control characters, bidirectional marks, lone surrogates and
 * line separators. Joiners, soft hyphens and tags are allowed, because words, emoji and flags contain them.
 */
const UNPRINTABLE = /(?!\t|\u00ad|\u200c|\u200d|[\u{e0020}-\u{e007f}])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/**
 * Makes text from a peer, a client or a file safe for logs and terminals, by escaping line breaks and control
 * characters as in `\u001b`. The escapes are valid JSON, so escaped JSON still parses to the same value.
 */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, (character) => {
    let escaped = '';
    for (let i = 0; i < character.length; i++) {
      escaped += `\\u${character.charCodeAt(i).toString(16).padStart(4, '0')}`;
    }
    return escaped;
  });
}

/** Applies `printable` to each line, preserving the line breaks. */
export function printableLines(text: string): string {
  // Much quicker to rule out than the Unicode classes.
  if (!/[^ -~]/.test(text)) return text;
  return text.split(/\r?\n/).map(printable).join('\n');
}

/** How reports group keys by prefix. */

/** The characters that end a prefix. */
export const SEPARATORS_DEFAULT = ':/.|_-';

/** Calls `visit` with the length of each prefix of `key` that ends in a separator and is longer than `from`. */
export function forEachPrefix(key: string, from: number, separators: string, visit: (length: number) => void): void {
  for (let i = from; i < key.length; i++) if (separators.includes(key.charAt(i))) visit(i + 1);
}

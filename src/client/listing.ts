/** Listings by prefix. Keys are sent and received in base64, because other clients may store keys with any bytes. */
import { isUtf8 } from 'node:buffer';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { rejectWildcardPrefix } from '../base/wildcard-prefix.ts';
import type { DeleteAllOptions, Item, IterateOptions, ListOptions } from './api.ts';
import {
  BOOLEAN_RULE,
  checkListedKey,
  checkOptions,
  checkPrefix,
  type OptionRules,
  SIGNAL_RULE,
  TEXT_RULE,
} from './arguments.ts';
import type { CallScope } from './calls.ts';
import { itemFromMetaFlags, joinWithCrlf, parseMetaFlags } from './items.ts';
import { type ListPage, listPages } from './list-pages.ts';
import { runMultiStep } from './multi-step.ts';
import type { Sender } from './nodes/failover.ts';
import type { Reply } from './nodes/reply-reader.ts';

/** An item in the response to `list` or `follow`. */
export interface ListedItem {
  /** In base64, including the key prefix. */
  readonly key: string;
  readonly metaFlags: ReadonlyMap<string, string>;
  readonly value: Buffer;
}

interface Page extends ListPage {
  readonly items: readonly ListedItem[];
}

/** Wraps each page request of an iterator, which has no single call that could be traced or drained. */
type RunRequest = (request: (scope?: CallScope) => Promise<Reply>) => Promise<Reply>;

/** The node's own limit. */
export const PAGE_ITEMS_MAX = 1_000;
export const LIST_LAST_LINE_PATTERN = /^EN/;
/** The flags that request the value, the client flags and the TTL, and base64 keys. */
const FLAGS_WITH_VALUES = 'v f t b';
const FLAGS_KEYS_ONLY = 'b';
const FLAGS_WITH_CLIENT_FLAGS = 'f b';

export const DELETE_ALL_OPTION_RULES: OptionRules<DeleteAllOptions> = {
  allowEmptyPrefix: BOOLEAN_RULE,
  signal: SIGNAL_RULE,
};
const ITERATE_OPTION_RULES: OptionRules<IterateOptions> = {
  after: TEXT_RULE,
  reverse: BOOLEAN_RULE,
  signal: SIGNAL_RULE,
};
const LIST_OPTION_RULES: OptionRules<ListOptions> = {
  ...ITERATE_OPTION_RULES,
  limit: {
    expectation: 'a whole number from 1',
    accepts: (value) => Number.isSafeInteger(value) && Number(value) >= 1,
  },
};

export const toBase64 = (text: string) => Buffer.from(text).toString('base64');
export const encodePrefixArgument = (prefix: string) => (prefix === '' ? '*' : toBase64(prefix));

/** Decodes a listed key. Returns null if it is not valid UTF-8. */
export function decodeListedKey(key: string): string | null {
  const bytes = Buffer.from(key, 'base64');
  return isUtf8(bytes) ? bytes.toString() : null;
}

export function parseListedItem({ line, values }: Reply): ListedItem {
  const words = parseMetaFlags(line);
  return { key: words.get('k') ?? '', metaFlags: words, value: values.get('') ?? Buffer.alloc(0) };
}

export class Listings {
  readonly #sender: Sender;
  readonly #keyPrefix: string;

  constructor(sender: Sender, keyPrefix: string) {
    this.#sender = sender;
    this.#keyPrefix = keyPrefix;
  }

  async list(prefix: string, options: ListOptions = {}, scope?: CallScope): Promise<Map<string, Item>> {
    checkOptions(options, LIST_OPTION_RULES);
    const { limit = Number.POSITIVE_INFINITY } = options;
    const items = new Map<string, Item>();
    const flags = () => `${FLAGS_WITH_VALUES} L${Math.min(limit - items.size, PAGE_ITEMS_MAX)}`;
    for await (const page of this.#fetchPages(prefix, flags, options, (request) => request(scope))) {
      for (const [key, item] of this.#decode(page)) items.set(key, item);
      if (items.size === limit) break;
    }
    return items;
  }

  async *entries(prefix: string, options: IterateOptions, run: RunRequest): AsyncGenerator<[string, Item]> {
    checkOptions(options, ITERATE_OPTION_RULES);
    for await (const page of this.#fetchPages(prefix, () => FLAGS_WITH_VALUES, options, run)) yield* this.#decode(page);
  }

  async *keys(prefix: string, options: IterateOptions, run: RunRequest): AsyncGenerator<string> {
    checkOptions(options, ITERATE_OPTION_RULES);
    for await (const page of this.#fetchPages(prefix, () => FLAGS_KEYS_ONLY, options, run))
      for (const [key] of this.#decode(page)) yield key;
  }

  async *flags(prefix: string, run: RunRequest): AsyncGenerator<[key: string, flags: number]> {
    for await (const page of this.#fetchPages(prefix, () => FLAGS_WITH_CLIENT_FLAGS, {}, run))
      for (const [key, { flags }] of this.#decode(page)) yield [key, flags];
  }

  /** Returns how many items were deleted. */
  async deleteAll(
    prefix: string,
    options: DeleteAllOptions | undefined,
    scope: CallScope | undefined,
    deleteItem: (key: ListedItem['key']) => Promise<boolean>,
  ): Promise<number> {
    if (prefix === '') this.#checkEmptyPrefixAllowed(options);
    return runMultiStep(async (track) => {
      let count = 0;
      const pages = this.#fetchPages(
        prefix,
        () => FLAGS_KEYS_ONLY,
        {},
        (request) => request(scope),
      );
      let isEmpty = true;
      for await (const { items } of pages) {
        isEmpty &&= items.length === 0;
        const results = await Promise.all(items.map(({ key }) => track(deleteItem(key))));
        count += results.filter((wasDeleted) => wasDeleted).length;
      }
      // Any other `*` may come from a user's name, which `keyPart` leaves unescaped.
      if (isEmpty && prefix.endsWith('*')) rejectWildcardPrefix(prefix);
      return count;
    }).catch((error: Error) => {
      // Callers rely on this code for a missing permission, even if some items were deleted.
      throw error.cause instanceof RaftkvError && error.cause.code === 'ACCESS_REFUSED' ? error.cause : error;
    });
  }

  /** An empty prefix is often an unset variable, and a `keyPrefix` may cover all the data of an application. */
  #checkEmptyPrefixAllowed(options: DeleteAllOptions | undefined): void {
    if (options?.allowEmptyPrefix) return;
    const scope = this.#keyPrefix === '' ? 'in the cluster' : `under the keyPrefix ${previewValue(this.#keyPrefix)}`;
    throw new RaftkvError(
      'REQUEST_INVALID',
      `an empty prefix would delete every item ${scope}`,
      "If you intend that, call deleteAll('', { allowEmptyPrefix: true }).",
    );
  }

  #fetchPages(prefix: string, flags: () => string, options: IterateOptions, run: RunRequest): AsyncGenerator<Page> {
    const { after, reverse } = options;
    const command = `list ${encodePrefixArgument(checkPrefix(prefix, this.#keyPrefix))}${reverse ? ' r' : ''}`;
    const fetchPage = async (cursor: string): Promise<Page> => {
      const request = joinWithCrlf([`${command} ${flags()}${cursor && ` A${cursor}`}`]);
      const { line, before = [] } = await run((scope) =>
        this.#sender.send([], request, 'read', { lastLine: LIST_LAST_LINE_PATTERN }, scope),
      );
      const items = before.map(parseListedItem);
      return { items, lastLine: line, lastKey: items.at(-1)?.key ?? '' };
    };
    return listPages(fetchPage, after === undefined ? '' : toBase64(checkListedKey(after, this.#keyPrefix)));
  }

  /** Omits binary keys, and a key that equals the key prefix, since the application could not address either. */
  #decode({ items }: Page): [string, Item][] {
    return items.flatMap(({ key, metaFlags: words, value }): [string, Item][] => {
      const text = decodeListedKey(key)?.slice(this.#keyPrefix.length);
      return text ? [[text, itemFromMetaFlags(words, value)]] : [];
    });
  }
}

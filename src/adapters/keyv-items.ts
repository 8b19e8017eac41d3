/**
 * Records in each item which Keyv has written it, because its name does not say: `users:carts:1` is the key `carts:1` in
 * the namespace `users`, or the key `1` in `users:carts`. An owner is identified by the length of its name prefix, which
 * is its namespace and separator. Stored data depends on this format.
 */
import type { WriteOptions } from '../client/main.ts';
import type { ItemFilter, Keyspace } from './keyspace.ts';

/** The flags are this plus the length, which sets them apart from the small flags that memcached clients use. */
const OWNER_FLAGS = 2 ** 30;
const KEYV_6_FLAGS = OWNER_FLAGS - 1;
/**
 * An overlong name needs the flags, so its JSON ends in white space, which every reader ignores: a space, and then that
 * many tabs, or a carriage return for `keyv6`.
 */
const OWNER_PADDING = /(?<=\}) (\t*|\r)$/;
export const KEYV_6_SEPARATOR = '::';

/**
 * The length of the name prefix, or null if nothing is recorded. `keyv6` is a Keyv 6 that has not told the store its
 * namespace, which can end at any `::` in the name.
 */
type Owner = number | 'keyv6' | null;

export interface OwnedValue {
  readonly value: string;
  readonly owner: Owner;
}

export function openKeyvItems(items: Keyspace) {
  const decode = (name: string, { value: bytes, flags }: Parameters<ItemFilter>[1]): OwnedValue => {
    const value = bytes?.toString() ?? '';
    if (flags >= KEYV_6_FLAGS) return { value, owner: flags === KEYV_6_FLAGS ? 'keyv6' : flags - OWNER_FLAGS };
    const padding = items.isOverlong(name) && OWNER_PADDING.exec(value);
    if (!padding || !isJsonObject(value.slice(0, padding.index))) return { value, owner: null };
    return { value: value.slice(0, padding.index), owner: padding[1] === '\r' ? 'keyv6' : padding[0].length - 1 };
  };
  return {
    delete: items.delete,
    get: async (name: string) => items.get(name).then((item) => item && decode(name, item)),
    async set(name: string, { value, owner }: { value: string; owner: NonNullable<Owner> }, options: WriteOptions) {
      const [flags, padding] = owner === 'keyv6' ? [KEYV_6_FLAGS, '\r'] : [OWNER_FLAGS + owner, '\t'.repeat(owner)];
      const padded = items.isOverlong(name) && isJsonObject(value) ? `${value} ${padding}` : value;
      return items.set(name, padded, { ...options, flags });
    },
    /** The items of one owner. `mayOwn` decides for those that start with `namePrefix`, and have no recorded owner. */
    ownedBy(namePrefix: string, mayOwn = (_name: string) => true) {
      const isOwn: ItemFilter = (name, item) => {
        const { owner } = decode(name, item);
        if (owner === 'keyv6') return namePrefix.endsWith(KEYV_6_SEPARATOR);
        return owner === null ? mayOwn(name) : owner === namePrefix.length;
      };
      return select(namePrefix, isOwn);
    },
    all: select(''),
  };

  function select(namePrefix: string, filter?: ItemFilter) {
    return {
      clear: () => items.clear(namePrefix, filter),
      async *entries(): AsyncGenerator<[name: string, value: string]> {
        for await (const { name, item } of items.entries(namePrefix, filter)) yield [name, decode(name, item).value];
      },
    };
  }
}

export type KeyvItems = ReturnType<typeof openKeyvItems>;

function isJsonObject(value: string): boolean {
  try {
    JSON.parse(value);
    return value.endsWith('}');
  } catch {
    return false;
  }
}

/**
 * Records in each item which Keyv has written it, because its name does not say: `users:carts:1` is the key `carts:1` in
 * the namespace `users`, or the key `1` in `users:carts`. An owner is identified by the length of its name prefix, which
 * is its namespace and separator. Stored data depends on this format.
 */
import type { Item, WriteOptions } from '../client/main.ts';
import type { ItemFilter, Keyspace } from './keyspace.ts';

/** The flags are this plus the length, which sets them apart from the small flags that memcached clients use. */
const OWNER_FLAGS = 2 ** 30;
/** An overlong name needs the flags, so its JSON ends in a space and that many tabs, which every reader ignores. */
const OWNER_PADDING = /(?<=\}) \t*$/;

export interface OwnedValue {
  readonly value: string;
  /** Null if no owner is recorded. */
  readonly prefixLength: number | null;
}

export function openKeyvItems(items: Keyspace) {
  const decode = (name: string, { value: bytes, flags }: Item): OwnedValue => {
    const value = bytes.toString();
    if (flags >= OWNER_FLAGS) return { value, prefixLength: flags - OWNER_FLAGS };
    const padding = items.isOverlong(name) && OWNER_PADDING.exec(value);
    if (!padding || !isJsonObject(value.slice(0, padding.index))) return { value, prefixLength: null };
    return { value: value.slice(0, padding.index), prefixLength: padding[0].length - 1 };
  };
  return {
    delete: items.delete,
    get: async (name: string) => items.get(name).then((item) => item && decode(name, item)),
    async set(name: string, { value, prefixLength }: OwnedValue, options: WriteOptions) {
      if (prefixLength === null) return items.set(name, value, options);
      const padded = items.isOverlong(name) && isJsonObject(value) ? `${value} ${'\t'.repeat(prefixLength)}` : value;
      return items.set(name, padded, { ...options, flags: OWNER_FLAGS + prefixLength });
    },
    /** The items of one owner. `mayOwn` decides for those that start with `namePrefix`, and have no recorded owner. */
    ownedBy(namePrefix: string, mayOwn = (_name: string) => true) {
      const isOwn: ItemFilter = (name, item) => {
        const { prefixLength } = decode(name, item);
        return prefixLength === null ? mayOwn(name) : prefixLength === namePrefix.length;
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

import { RaftkvError } from '../../../base/errors.ts';
import { DUMP_COMMANDS, type ImportFormat } from './dump-formats.ts';

/**
 * Recognizes another store's data in an input that was rejected. A user who fixed its lines one complaint at a time
 * could end up importing base64 as text.
 */

/** Covers the first item's key and the field names after it, even in UTF-16. */
const HEAD_BYTES = 2_048;

const GZIP_SIGNATURE = '\x1f\x8b';

/** The patterns apply to the start of the input, without the zero bytes of UTF-16 or a byte-order mark. */
const STORES = [
  {
    name: 'Consul',
    // `kv export`, the HTTP API, and an unzipped snapshot.
    patterns: [/^\[\s*\{\s*"key":\s*"(\\.|[^"\\])*",\s*"flags":/, /[{,]\s*"LockIndex":/, /^meta\.json0/],
    remedy: `Import the output of \`${DUMP_COMMANDS.consul}\` with --format consul, which decodes its base64 values.`,
  },
  {
    name: 'etcd',
    // A response, its entries alone, and a snapshot.
    patterns: [/^\{\s*"header":\s*\{\s*"cluster_id"/, /[{,]\s*"create_revision":/, /^.\xed\xda\f\xed/],
    remedy: `Import the output of \`${DUMP_COMMANDS.etcd}\` with --format etcd, which decodes its base64 keys and values.`,
  },
  {
    name: 'Redis',
    // An RDB file, and an append-only file.
    patterns: [/^(REDIS|VALKEY)\d{3}/, /^\*\d+\r?\n\$\d+\r?\n/],
    remedy:
      'Load it into Redis, and import the output of `redis-cli --raw --eval examples/redis-export.lua`. See docs/guides/export-and-import.md.',
  },
  {
    name: 'memcached',
    // `memcached-tool dump`, and `lru_crawler metadump`.
    patterns: [/^(add|set) [^ ]+ \d+ -?\d+ \d+\r?\n/, /^key=\S+ exp=-?\d+ /],
    remedy: 'Copy the items from a running memcached with `raftkv copy --from HOST:PORT`.',
  },
];

/** Runs `read`, and replaces its IMPORT_INVALID error if the input is compressed, or not from `format`'s store. */
export async function explainForeignInput(
  input: AsyncIterable<Buffer>,
  format: ImportFormat,
  read: (input: AsyncIterable<Buffer>) => Promise<void>,
): Promise<void> {
  let head = '';
  async function* recordHead(): AsyncGenerator<Buffer> {
    for await (const chunk of input) {
      head += chunk.toString('latin1', 0, HEAD_BYTES - head.length);
      yield chunk;
    }
  }
  try {
    await read(recordHead());
  } catch (error) {
    if (!(error instanceof RaftkvError) || error.code !== 'IMPORT_INVALID') throw error;
    if (head.startsWith(GZIP_SIGNATURE)) {
      const message = 'the input is compressed with gzip; nothing was imported';
      throw new RaftkvError('IMPORT_INVALID', message, 'Run `gunzip -c FILE | raftkv import -`.', error);
    }
    const start = head.replaceAll('\0', '').replace(/^[\s\x80-\xff]+/, '');
    const store = STORES.find(({ patterns }) => patterns.some((pattern) => pattern.test(start)));
    if (store === undefined || store.name.toLowerCase() === format) throw error;
    const message = `the input looks like data from ${store.name}; nothing was imported`;
    throw new RaftkvError('IMPORT_INVALID', message, store.remedy, error);
  }
}

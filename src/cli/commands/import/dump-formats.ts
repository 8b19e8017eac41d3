import { isUtf8 } from 'node:buffer';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText } from '../../../base/format.ts';
import type { Fields } from '../../files/export-format.ts';
import { formatCountWithNoun } from '../../terminal/output.ts';
import { toUtf8 } from './input-lines.ts';

/**
 * Reads the dumps of other stores. The user must name the format: Consul has the same field names as an export, but its
 * values are in base64, and a value such as "true" is valid either way.
 */

type DumpFormat = 'consul' | 'etcd';
export type ImportFormat = 'jsonl' | DumpFormat;

export const DUMP_COMMANDS: Readonly<Record<DumpFormat, string>> = {
  consul: 'consul kv export',
  etcd: "etcdctl get '' --prefix -w json",
};

/** A dump is a single JSON document, which is parsed in memory. This is half of the longest string that V8 allows. */
const DUMP_BYTES_MAX = 256 * 1024 * 1024;
const UNCHANGED_REMEDY = 'Check that the command that wrote the dump succeeded, and import its output unchanged.';

/** Returns the dump's items with the fields of an export, not yet validated. @throws RaftkvError IMPORT_INVALID */
export async function readDump(input: AsyncIterable<Buffer>, format: DumpFormat): Promise<Fields[]> {
  const convert = { consul: convertConsul, etcd: convertEtcd }[format];
  const items = convert(await readDocument(input));
  if (items !== null) return items;
  throw dumpError(`is not the output of \`${DUMP_COMMANDS[format]}\``, UNCHANGED_REMEDY);
}

async function readDocument(input: AsyncIterable<Buffer>): Promise<unknown> {
  const chunks: Buffer[] = [];
  let byteLength = 0;
  for await (const chunk of toUtf8(input)) {
    byteLength += chunk.length;
    if (byteLength > DUMP_BYTES_MAX)
      throw dumpError(`is larger than ${bytesText(DUMP_BYTES_MAX)}`, 'Dump and import one key prefix at a time.');
    chunks.push(chunk);
  }
  const bytes = Buffer.concat(chunks);
  if (!isUtf8(bytes)) throw dumpError('is not valid UTF-8', 'Save it as UTF-8.');
  try {
    // Trimming removes a byte-order mark.
    return JSON.parse(bytes.toString().trim());
  } catch (error) {
    throw dumpError(`is not one complete JSON document (${String(error).replace(/\s+/g, ' ')})`, UNCHANGED_REMEDY);
  }
}

/** Consul writes `flags` even if they are 0. An array without them is something else, and may not be in base64. */
function convertConsul(document: unknown): Fields[] | null {
  if (!isArrayWith(document, 'flags')) return null;
  return document.map(({ key, flags, value }) => ({ key, flags, valueBase64: value }));
}

/** etcd omits every field that is empty or zero. */
function convertEtcd(document: unknown): Fields[] | null {
  if (!hasField(document, 'header')) return null;
  const { kvs = [], more, count = 0 } = document;
  if (!isArrayWith(kvs, 'key')) return null;
  if (more === true || (!('kvs' in document) && Number(count) > 0))
    throw dumpError('has only some of the keys that etcd found', 'Run etcdctl without --limit or --count-only.');
  if (kvs.length > 0 && !kvs.some((entry) => 'value' in entry))
    throw dumpError(
      'has keys but no values',
      'Run etcdctl without --keys-only. If all values really are empty, pipe the dump through `jq \'.kvs[].value = ""\'`.',
    );
  const leasedCount = kvs.filter(({ lease = 0 }) => Number(lease) !== 0).length;
  if (leasedCount > 0)
    throw dumpError(
      `has ${formatCountWithNoun(leasedCount, 'key')} with a lease, but etcd does not include when a lease expires`,
      "To skip such keys, pipe the dump through `jq 'del(.kvs[] | select(.lease))'`.\n" +
        "To import them so that they never expire, use `jq 'del(.kvs[].lease)'`.",
    );
  return kvs.map(({ key, value = '' }) => ({ keyBase64: key, valueBase64: value }));
}

function hasField(value: unknown, field: string): value is Fields {
  return typeof value === 'object' && value !== null && field in value;
}

function isArrayWith(value: unknown, field: string): value is Fields[] {
  return Array.isArray(value) && value.every((entry) => hasField(entry, field));
}

function dumpError(problem: string, remedy: string): RaftkvError {
  return new RaftkvError('IMPORT_INVALID', `the input ${problem}; nothing was imported`, remedy);
}

import { previewValue, RaftkvError } from '../../../base/errors.ts';
import { bytesText } from '../../../base/format.ts';
import { isRecord } from '../../../config/json.ts';
import { type Fields, FLAGS_MAX, type PortableItem, parseItem } from '../../files/export-format.ts';
import { keyText } from '../../terminal/output.ts';
import { describeKeys } from './warnings.ts';

/**
 * Reads the dumps of other stores. The user must name the format: Consul has the same field names as an export, but its
 * values are in base64, and a value such as "true" is valid either way.
 */

export type DumpFormat = 'consul' | 'etcd';
export type ImportFormat = 'jsonl' | DumpFormat;

export const DUMP_COMMANDS: Readonly<Record<DumpFormat, string>> = {
  consul: 'consul kv export',
  etcd: "etcdctl get '' --prefix -w json",
};

interface DumpItem {
  /** The position in the dump, from 1. */
  readonly number: number;
  /** Names the item in errors; undefined if it has no key. */
  readonly key: string | undefined;
  /** @throws InvalidLineError */
  parse(): PortableItem;
}

interface Dump {
  readonly items: readonly DumpItem[];
  readonly warnings: readonly string[];
}

/** A dump is a single JSON document, which is parsed in memory. This is half of the longest string that V8 allows. */
const DUMP_BYTES_MAX = 256 * 1024 * 1024;

/** @throws RaftkvError IMPORT_INVALID */
export async function readDump(input: AsyncIterable<string>, format: DumpFormat): Promise<Dump> {
  const convert = { consul: convertConsul, etcd: convertEtcd }[format];
  const dump = convert(await readDocument(input, format));
  if (dump !== null) return dump;
  throw dumpError(`is not the output of \`${DUMP_COMMANDS[format]}\``, dumpRemedy(format));
}

function dumpRemedy(format: DumpFormat): string {
  return `Run \`${DUMP_COMMANDS[format]}\`, check that it succeeds, and import its output unchanged.`;
}

/** Says how to continue without the items that have these numbers. */
export function skipItemsRemedy(format: DumpFormat, numbers: readonly number[]): string {
  const path = `${format === 'etcd' ? '.kvs' : '.'}[${numbers.map((number) => number - 1).join(',')}]`;
  return `Correct these items, or skip them by piping the dump through \`jq 'del(${path})'\`.`;
}

async function readDocument(input: AsyncIterable<string>, format: DumpFormat): Promise<unknown> {
  let text = '';
  let bytes = 0;
  for await (const chunk of input) {
    text += chunk;
    bytes += Buffer.byteLength(chunk);
    if (bytes > DUMP_BYTES_MAX)
      throw dumpError(`is larger than ${bytesText(DUMP_BYTES_MAX)}`, 'Dump and import one key prefix at a time.');
  }
  try {
    return JSON.parse(text.trim());
  } catch (error) {
    throw dumpError(`is not one complete JSON document (${String(error).replace(/\s+/g, ' ')})`, dumpRemedy(format));
  }
}

/**
 * Accepts what `consul kv import` does, which includes the output of the HTTP API: field names in any case, unknown
 * fields, null or nothing for an empty field, and repeated keys, of which the last wins.
 */
function convertConsul(document: unknown): Dump | null {
  const array = document ?? [];
  if (!isArrayOfObjects(array)) return null;
  const entries = array.map((entry) =>
    Object.fromEntries(Object.entries(entry).map(([name, value]) => [name.toLowerCase(), value])),
  );
  // The same key in two namespaces is not a repetition, and is reported if its contents differ.
  const idOf = ({ partition, namespace, key }: Fields) =>
    JSON.stringify([partition || '', namespace || '', key].map(toScalar));
  const lastOf = new Map(entries.map((entry) => [idOf(entry), entry]));
  const isReplaced = (entry: Fields) => typeof entry['key'] === 'string' && lastOf.get(idOf(entry)) !== entry;
  rejectConsulLocks(entries.filter((entry) => !isReplaced(entry)));
  const items = entries.flatMap((entry, i) => {
    const { key, value, flags } = entry;
    const fields = { key, value: normalizeBase64(value ?? ''), flags };
    const name = typeof key === 'string' ? key : undefined;
    return isReplaced(entry) ? [] : [{ number: i + 1, key: name, parse: () => parseItem(fields, ['value']) }];
  });
  const warnings = [[isReplaced, 'more than once. The last entry is imported.'] as const, ...CONSUL_WARNINGS].flatMap(
    ([applies, text]) => {
      const matching = entries.filter(applies);
      return matching.length === 0 ? [] : [`the input has ${describeConsulKeys(matching)} ${text}`];
    },
  );
  return { items, warnings };
}

function describeConsulKeys(entries: readonly Fields[]): string {
  return describeKeys([...new Set(entries.map(({ key }) => String(toScalar(key))))]);
}

/**
 * An imported lock would have no holder to release it. Only the HTTP API has sessions; an export has just the flags.
 */
function rejectConsulLocks(entries: readonly Fields[]): void {
  const held = entries.filter(({ session }) => Boolean(session));
  if (held.length > 0)
    throw dumpError(
      `has ${describeConsulKeys(held)} with a "Session", whose end would no longer release them`,
      "To skip such keys, pipe the dump through `jq 'map(select(.Session | not))'`.\n" +
        "To import them so that they never expire, use `jq 'del(.[].Session)'`.",
    );
  const flagged = entries.filter(({ flags }) => typeof flags === 'number' && flags > FLAGS_MAX);
  if (flagged.length > 0)
    throw dumpError(
      `has ${describeConsulKeys(flagged)} whose "flags" exceed 32 bits, as those of Consul's locks and semaphores do`,
      `To skip such keys, pipe the dump through \`jq 'map(select((.flags // .Flags) <= ${FLAGS_MAX}))'\`.\n` +
        'To import them with the flags 0, so that they never expire, use ' +
        `\`jq '(.[] | (.flags, .Flags) | select(. > ${FLAGS_MAX})) = 0'\`.`,
    );
}

const CONSUL_WARNINGS: readonly (readonly [applies: (entry: Fields) => boolean, text: string])[] = [
  [
    ({ flags }) => Boolean(flags),
    'with "flags", which memcached clients may take to mean a serialized or compressed value.\n' +
      "To clear them, pipe the dump through `jq '.[].flags = 0'`, and import it with --overwrite.",
  ],
  [({ value }) => value === undefined, 'without a "value". As in Consul, they get an empty one.'],
  [
    ({ value, flags }) => value !== undefined && flags === undefined,
    'without "flags", so it may not come from Consul. As in Consul, each "value" is decoded from base64.',
  ],
];

/** Converting an object or array to text or a number can throw, for example if it is nested very deeply. */
function toScalar(value: unknown): unknown {
  return typeof value === 'object' && value !== null ? previewValue(value) : value;
}

/** Go's decoder ignores line breaks, as `base64` writes them, and the unused bits of the last character. */
function normalizeBase64(value: unknown): unknown {
  if (typeof value !== 'string') return value;
  const text = value.replace(/[\r\n]/g, '');
  const isValid = text.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(text);
  return isValid ? Buffer.from(text, 'base64').toString('base64') : value;
}

/** etcd omits every field that is empty or zero, and JSON tools may write null instead. */
function convertEtcd(document: unknown): Dump | null {
  if (!isRecord(document) || !('header' in document)) return null;
  const { more, count } = document;
  const kvs = document['kvs'] ?? [];
  if (!isArrayOfObjects(kvs)) return null;
  if (more === true || (kvs !== document['kvs'] && Number(toScalar(count)) > 0))
    throw dumpError('has only some of the keys that etcd found', 'Run etcdctl without --limit or --count-only.');
  const nameOf = ({ key }: Fields) => (typeof key === 'string' ? decodeKey(key) : undefined);
  const describe = (entries: readonly Fields[]) => describeKeys(entries.map((entry) => nameOf(entry) ?? ''));
  if (kvs.length > 0 && kvs.every(({ value = null }) => value === null))
    throw dumpError(
      `has keys but no values: ${describe(kvs)}`,
      'Run etcdctl without --keys-only. If all values really are empty, pipe the dump through `jq \'.kvs[].value = ""\'`.',
    );
  const leased = kvs.filter(({ lease }) => Number(toScalar(lease) ?? 0) !== 0);
  if (leased.length > 0)
    throw dumpError(
      `has ${describe(leased)} with a "lease", but etcd does not include when a lease expires`,
      "To skip such keys, pipe the dump through `jq 'del(.kvs[] | select(.lease // 0 | tonumber != 0))'`.\n" +
        "To import them so that they never expire, use `jq 'del(.kvs[].lease)'`.",
    );
  const items = kvs.map((entry, i) => {
    const fields = { key: entry['key'], value: entry['value'] ?? '' };
    return { number: i + 1, key: nameOf(entry), parse: () => parseItem(fields, ['key', 'value']) };
  });
  return { items, warnings: [] };
}

/** Returns a base64 key as text for a message, or unchanged if it is not valid base64. */
export function decodeKey(base64: string): string {
  const bytes = Buffer.from(base64, 'base64');
  return bytes.toString('base64') === base64 ? keyText(bytes.toString('latin1')) : base64;
}

function isArrayOfObjects(value: unknown): value is Fields[] {
  return Array.isArray(value) && value.every(isRecord);
}

function dumpError(problem: string, remedy: string): RaftkvError {
  return new RaftkvError('IMPORT_INVALID', `the input ${problem}; nothing was imported`, remedy);
}

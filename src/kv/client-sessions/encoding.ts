/** Client sessions and authors in snapshots. For the format, see snapshot-iterator.ts. */
import { readUint64, writeUint64 } from '../../base/uint64.ts';
import { AUTHOR_BYTES_MAX } from '../operations/batch.ts';
import { AUTHOR_LEVEL } from '../operations/operations.ts';
import { CACHED_RESULTS_MAX, ResultCache } from './result-cache.ts';
import { type ClientSession, type ClientSessions, LARGE_TABLE_LEVEL, type SessionsView } from './table.ts';

const ENCODED_SESSION_BYTES = 36;
const AUTHOR_LENGTH_BYTES = 2;

/** Encodes an author's byte string for a snapshot at cluster level `level`. Below `AUTHOR_LEVEL`, it takes no space. */
export function encodeAuthor(author: string, level: number): Buffer {
  if (level < AUTHOR_LEVEL) return Buffer.alloc(0);
  const bytes = Buffer.alloc(AUTHOR_LENGTH_BYTES + author.length);
  bytes.write(author, bytes.writeUInt16LE(author.length), 'latin1');
  return bytes;
}

/** Decodes what `encodeAuthor` wrote at offset `at`. Returns null if it is malformed. */
export function decodeAuthor(bytes: Buffer, at: number, level: number): { author: string; end: number } | null {
  if (level < AUTHOR_LEVEL) return { author: '', end: at };
  const start = at + AUTHOR_LENGTH_BYTES;
  if (start > bytes.length) return null;
  const end = start + bytes.readUInt16LE(at);
  if (end > bytes.length || end - start > AUTHOR_BYTES_MAX) return null;
  return { author: bytes.toString('latin1', start, end), end };
}

/** Encodes the next sessions, up to the one that reaches `bytesMin`. The parts are valid until the table changes. */
export function encodeClientSessions(view: SessionsView, level: number, bytesMin: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  for (let bytes = 0; bytes < bytesMin; ) {
    const session = view.next();
    if (session === undefined) break;
    for (const part of encodeSession(session, level)) {
      parts.push(part);
      bytes += part.length;
    }
  }
  return parts;
}

function encodeSession({ id, owner, epoch, last, lastUsedMs, results }: ClientSession, level: number): Uint8Array[] {
  const head = Buffer.allocUnsafe(ENCODED_SESSION_BYTES);
  writeUint64(head, id, 0);
  writeUint64(head, epoch, 8);
  writeUint64(head, last, 16);
  head.writeDoubleLE(lastUsedMs, 24);
  head.writeUInt32LE(results.count, 32);
  return [head, encodeAuthor(owner, level), level >= LARGE_TABLE_LEVEL ? results.encoded : results.unpack()];
}

/** Adds the sessions from offset `at` to the end of `bytes` to `clients`. Returns false if they are malformed. */
export function decodeClientSessions(bytes: Buffer, at: number, level: number, clients: ClientSessions): boolean {
  let position = at;
  while (position < bytes.length) {
    if (position + ENCODED_SESSION_BYTES > bytes.length) return false;
    const [id = 0, epoch = 0, last = 0] = [0, 8, 16].map((field) => readUint64(bytes, position + field));
    const lastUsedMs = bytes.readDoubleLE(position + 24);
    const count = bytes.readUInt32LE(position + 32);
    const isValid =
      [id, epoch, last].every(Number.isSafeInteger) && id > 0 && epoch >= id && Number.isFinite(lastUsedMs);
    if (!isValid || count !== Math.min(last, CACHED_RESULTS_MAX)) return false;
    const owner = decodeAuthor(bytes, position + ENCODED_SESSION_BYTES, level);
    if (owner === null) return false;
    // Plain ASCII is valid packed text, so this also reads the results of lower levels.
    const results = ResultCache.decode(bytes, owner.end, count);
    if (results === null || !clients.add({ id, owner: owner.author, epoch, last, lastUsedMs, results })) return false;
    position = owner.end + results.encoded.length;
  }
  return true;
}

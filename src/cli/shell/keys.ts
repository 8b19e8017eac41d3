import { isUtf8 } from 'node:buffer';
import { RaftkvError } from '../../base/errors.ts';
import { prefixWord } from '../../client/listing.ts';
import { connectServer, type ServerAccess, type TextServer } from '../admin/text-server.ts';
import { decodedKey } from '../copy/listing.ts';
import { quoted } from './words.ts';

/**
 * Returns the keys that begin with `prefix`, in order, each as it can be typed: all, or some more than `countMax`. They
 * are those of the first node that lists its keys.
 * @throws RaftkvError as `TextServer.ask`
 */
export async function listKeys(
  nodes: readonly ServerAccess[],
  prefix: string,
  countMax = Number.POSITIVE_INFINITY,
): Promise<string[]> {
  let failure: unknown;
  for (const node of nodes) {
    try {
      const keys = await listAt(node, prefix, countMax);
      return keys.sort().map(shownKey);
    } catch (error) {
      if (!(error instanceof RaftkvError) || error.code === 'ACCESS_REFUSED') throw error;
      failure = error;
    }
  }
  throw failure;
}

/** Keys with one character per byte. */
async function listAt(node: ServerAccess, prefix: string, countMax: number): Promise<string[]> {
  const server = await connectServer(node);
  try {
    return (await listPages(server, prefix, countMax)) ?? (await dumpKeys(server, prefix));
  } finally {
    server.close();
  }
}

/** Null if the server does not know `list`: a node that is still to be upgraded. */
async function listPages(server: TextServer, prefix: string, countMax: number): Promise<string[] | null> {
  const keys: string[] = [];
  for (let last = 'EN m', behind = ''; last === 'EN m' && keys.length <= countMax; ) {
    await server.ask(`list ${prefixWord(prefix)} b${behind}\r\n`, (line) => {
      const [, key] = /^HD k([^ ]+)/.exec(line) ?? [];
      last = line;
      if (key === undefined) return true;
      behind = ` A${key}`;
      keys.push(Buffer.from(key, 'base64').toString('latin1'));
      return false;
    });
    if (!last.startsWith('EN')) return null;
  }
  return keys;
}

async function dumpKeys(server: TextServer, prefix: string): Promise<string[]> {
  const keys: string[] = [];
  const start = Buffer.from(prefix).toString('latin1');
  await server.ask('lru_crawler metadump all\r\n', (line) => {
    const [, listed] = /^key=([^ ]+) /.exec(line) ?? [];
    if (listed === undefined) return line !== 'OK';
    const key = decodedKey(listed);
    if (key.startsWith(start)) keys.push(key);
    return false;
  });
  return keys;
}

/** Clients can store any bytes, also those that no text has. */
function shownKey(key: string): string {
  const bytes = Buffer.from(key, 'latin1');
  return isUtf8(bytes) ? quoted(bytes.toString()) : `(not text, in base64: ${bytes.toString('base64')})`;
}

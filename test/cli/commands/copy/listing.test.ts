import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { listItems, parseListedItem } from '../../../../src/cli/commands/copy/listing.ts';
import { LineFile } from '../../../../src/cli/files/line-file.ts';
import { type Script, serveScript } from './scripted-server.ts';

const ITEM = 'key=a%2Fb%20%00 exp=1800498738 la=1797906738 cas=48 fetch=no cls=1 size=84 flags=5 \n';
const OTHER = 'key=c exp=-1 la=1797906738 cas=48 fetch=no cls=1 size=2000000\n';

async function list(script: Script, version = '1.6.9') {
  const file = new LineFile();
  onTestFinished(() => file.close());
  const asked: string[] = [];
  const port = await serveScript((line, socket) => {
    if (line === 'version') return `VERSION ${version}\r\n`;
    asked.push(line.replace('lru_crawler metadump ', ''));
    return script(line, socket);
  });
  const progress: string[] = [];
  const storeBytes = await listItems({
    source: { address: { host: '127.0.0.1', port }, tls: null, login: null },
    file,
    prefix: '',
    itemBytesMax: 1_000_000,
    signal: new AbortController().signal,
    onProgress: (what) => progress.push(what),
  });
  return { asked, progress, storeBytes, items: [...file.read()].map(parseListedItem) };
}

describe('the key listing', () => {
  it('returns the keys, their expiry, and the capacity needed on the target', async () => {
    const { asked, items, storeBytes } = await list(() => `OK\r\n${ITEM}${OTHER}END\r\n`);
    expect(asked).toEqual(['hash']);
    expect(items).toEqual([
      { key: 'a/b \0', expiresAt: 1800498738, itemBytes: 84 },
      { key: 'c', expiresAt: null, itemBytes: 2_000_000 },
    ]);
    // 84 bytes, including memcached's overhead and up to 24 extra bytes. The other item is too large to copy.
    expect(storeBytes).toBe(84 - 24 - 59 + 200);
  });

  it('does not require a leading OK, and may be empty', async () => {
    expect((await list(() => `${ITEM}END\r\n`)).items).toHaveLength(1);
    expect((await list(() => 'END\r\n')).items).toEqual([]);
    expect((await list(() => 'NOTSTARTED no items to crawl\r\n')).items).toEqual([]);
  });

  it('falls back to slab classes if the server cannot walk its hash table', async () => {
    const { asked, items } = await list((line) =>
      line.endsWith('hash') ? 'BADCLASS invalid class id\r\n' : `OK\r\n${ITEM}END\r\n`,
    );
    expect([asked, items.length]).toEqual([['hash', 'all'], 1]);
  });

  it.each([
    ['1.5.22', 'all'],
    ['1.6.8', 'all'],
    ['unknown', 'all'],
    ['1.6.10', 'hash'],
    ['1.6.18 (Ubuntu)', 'hash'],
  ])('is requested from version %s with the scope %s', async (version, scope) => {
    expect((await list(() => 'END\r\n', version)).asked).toEqual([scope]);
  });

  it('is retried while the server is busy, even in the middle of a listing', async () => {
    const replies = [
      'BUSY currently processing crawler request\r\n',
      `OK\r\n${ITEM}ERROR locked try again later\r\n`,
      `OK\r\n${ITEM}END\r\n`,
    ];
    const pause = vi.spyOn(timers, 'setTimeout').mockResolvedValue(undefined);
    syncBuiltinESMExports();
    onTestFinished(() => {
      pause.mockRestore();
      syncBuiltinESMExports();
    });
    const { asked, items, progress } = await list(() => replies.shift() ?? '');
    expect([asked, items.length]).toEqual([['hash', 'hash', 'hash'], 1]);
    expect(progress[0]).toContain('BUSY');
  });

  it('fails if the server stops partway through', async () => {
    const listing = list((_, socket) => {
      socket.end(`OK\r\n${ITEM}`);
      return '';
    });
    await expect(listing).rejects.toMatchObject({ code: 'PEER_UNREACHABLE' });
  });
});

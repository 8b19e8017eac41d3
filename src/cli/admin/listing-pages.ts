import { type ListPage, listPages } from '../../client/list-pages.ts';
import type { Sender } from '../../client/nodes/failover.ts';
import { base64Key } from '../../memcached/encoding.ts';
import { replyError } from './any-node.ts';
import { type ListingEntry, parseListingLine, prefixArgument } from './listing.ts';
import type { TextConnection } from './text-connection.ts';

/** Reads a listing page by page, from one node or from whichever is available. Keys are latin1 strings. */

export interface ListingQuery {
  readonly prefix: string;
  /** The flags of `list` that select fields. */
  readonly flags?: string;
  /** Resumes a listing after this key. */
  readonly after?: string;
}

export interface PageEntry extends ListingEntry {
  readonly line: string;
  /** Empty unless the flag `v` was given. */
  readonly value: Buffer;
}

export interface ListingPage extends ListPage {
  readonly entries: readonly PageEntry[];
}

const LAST_LINE_PATTERN = /^EN/;
const NO_VALUE = Buffer.alloc(0);

/**
 * Yields the pages of one server. The last one may end with an error line, which the caller must check.
 * @throws RaftkvError see `TextConnection.send`
 */
export function listOnServer(server: TextConnection, query: ListingQuery): AsyncGenerator<ListingPage> {
  return listPages(async (after) => {
    const entries: PageEntry[] = [];
    let lastLine = '';
    await server.send(requestOf(query, after), (line, value) => {
      const isItem = line.startsWith('HD ') || line.startsWith('VA ');
      if (isItem) entries.push(entryOf(line, value));
      else lastLine = line;
      return !isItem;
    });
    return pageOf(entries, lastLine);
  }, query.after);
}

/** Yields the entries of each page, within `withAnyNode`. @throws RaftkvError see `listOnServer` and `replyError` */
export async function* listOnNode(
  server: TextConnection,
  query: ListingQuery,
  deniedRemedy: string,
): AsyncGenerator<readonly PageEntry[]> {
  for await (const { entries, lastLine } of listOnServer(server, query)) {
    if (!LAST_LINE_PATTERN.test(lastLine)) throw replyError(lastLine, deniedRemedy);
    yield entries;
  }
}

/** Retries each page until the sender's timeout, so a caller may pause between pages. @throws see `Sender.send` */
export function listInCluster(sender: Sender, query: ListingQuery): AsyncGenerator<ListingPage> {
  return listPages(async (after) => {
    const request = Buffer.from(requestOf(query, after));
    const reply = await sender.send([], request, 'read', { lastLine: LAST_LINE_PATTERN });
    const entries = (reply.before ?? []).map(({ line, values }) => entryOf(line, values.get('')));
    return pageOf(entries, reply.line);
  }, query.after);
}

function requestOf({ prefix, flags = '' }: ListingQuery, after: string): string {
  const words = ['list', prefixArgument(prefix), 'b', flags, after && `A${base64Key(after)}`];
  return `${words.filter((word) => word !== '').join(' ')}\r\n`;
}

function entryOf(line: string, value: Buffer | null | undefined): PageEntry {
  return { ...parseListingLine(line), line, value: value ?? NO_VALUE };
}

function pageOf(entries: readonly PageEntry[], lastLine: string): ListingPage {
  return { entries, lastLine, lastKey: entries.at(-1)?.key ?? '' };
}

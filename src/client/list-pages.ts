/** The paging of the `list` command, for the library and the commands. */

/** What paging needs to know about a node's response. */
export interface ListPage {
  /** `EN m` if more items follow, `EN` at the end, or an error. */
  readonly lastLine: string;
  /** The key of the last item, in the encoding that `fetchPage` takes; empty if there is none. */
  readonly lastKey: string;
}

/**
 * Yields the pages of a listing, up to the last one or an error. Each page is a separate snapshot.
 * @param fetchPage requests the items after a key, or the first items if the key is empty
 */
export async function* listPages<Page extends ListPage>(
  fetchPage: (after: string) => Promise<Page>,
  after = '',
): AsyncGenerator<Page> {
  for (let cursor = after; ; ) {
    const page = await fetchPage(cursor);
    yield page;
    if (page.lastLine !== 'EN m') return;
    cursor = page.lastKey;
  }
}

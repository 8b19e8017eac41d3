/** The routes of the HTTP API. The parser dispatches on them, and openapi.ts generates their description. */

/** A query parameter or a header. */
export interface Parameter {
  readonly description: string;
  readonly isNumber?: true;
}

type Parameters = Readonly<Record<string, Parameter>>;

export interface Operation {
  readonly id: 'getItem' | 'putItem' | 'deleteItem' | 'listItems' | 'transact' | 'describe';
  readonly summary: string;
  readonly query?: Parameters;
  /** The headers that affect the operation. */
  readonly fields?: Parameters;
  /** The type of the body, if the request has one. */
  readonly takes?: 'bytes' | 'transaction';
  /** The meaning of each status, apart from those that all operations share. */
  readonly responses: Readonly<Record<number, string>>;
  /** The statuses whose responses have an ETag header. */
  readonly etagWith?: readonly number[];
  /** The type of the body of a 200. */
  readonly gives?: 'bytes' | 'items' | 'committed' | 'description';
}

export type Method = 'GET' | 'PUT' | 'DELETE' | 'POST';

const IF_MATCH: Parameter = {
  description: 'Only if the item still has this ETag; with *, only if there is an item. A write takes one ETag.',
};
const CONDITION_FAILED = 'The item is not as the condition demands. Nothing was changed.';

export const ITEM_PATH = '/items/';

export const ROUTES: Readonly<Record<string, Readonly<Partial<Record<Method, Operation>>>>> = {
  [`${ITEM_PATH}{key}`]: {
    GET: {
      id: 'getItem',
      summary: 'The value of an item',
      fields: {
        'If-None-Match': { description: 'Without the value if the item still has this ETag.' },
        'If-Match': IF_MATCH,
      },
      responses: {
        200: 'The bytes of the value. The ETag changes with every write.',
        304: 'The item still has the ETag of If-None-Match.',
        404: 'There is no such item.',
        412: CONDITION_FAILED,
      },
      etagWith: [200, 304],
      gives: 'bytes',
    },
    PUT: {
      id: 'putItem',
      summary: 'Store an item',
      query: {
        ttl: { description: 'Seconds after which the item expires. Without it, it never does.', isNumber: true },
      },
      fields: { 'If-Match': IF_MATCH, 'If-None-Match': { description: 'With *, only if there is no item yet.' } },
      takes: 'bytes',
      etagWith: [204],
      responses: {
        204: 'Stored on a majority of the nodes. The ETag is that of the new value.',
        412: CONDITION_FAILED,
        413: 'The item is too large. Nothing was changed.',
        507: 'The store is full. Nothing was changed, once the upgrade to 0.3.0 is finished.',
      },
    },
    DELETE: {
      id: 'deleteItem',
      summary: 'Delete an item',
      fields: { 'If-Match': IF_MATCH },
      responses: { 204: 'Deleted.', 404: 'There was no such item.', 412: CONDITION_FAILED },
    },
  },
  '/items': {
    GET: {
      id: 'listItems',
      summary: 'List or follow the items whose keys start with a prefix',
      query: {
        prefix: { description: 'The beginning of the keys. Without it, all items.' },
        from: { description: 'Only from this key on, in the order of bytes. `next` of a page has it.' },
        position: { description: 'For a stream: goes on from the id of an event, as Last-Event-ID does.' },
      },
      fields: {
        Accept: {
          description:
            'If text/event-stream is preferred to application/json: all items and then each change, until the connection ends.',
        },
        'Last-Event-ID': { description: 'For a stream: the id of the last event that the client has.' },
      },
      responses: {
        200: 'At most 1000 items, as of one moment, and where the next page is; or a stream of events.',
      },
      gives: 'items',
    },
  },
  '/transactions': {
    POST: {
      id: 'transact',
      summary: 'Write several items, all or none',
      takes: 'transaction',
      responses: {
        200: 'All operations took effect at once. `cas` is the new ETag, without quotes, of all items that were written.',
        409: 'One operation can not be done, so none was. `operation` counts from 1, and `reason` says why.',
        413: 'The transaction is too large. Nothing was changed.',
      },
      gives: 'committed',
    },
  },
  '/openapi.json': {
    GET: { id: 'describe', summary: 'This description', responses: { 200: 'As OpenAPI 3.1.' }, gives: 'description' },
  },
};

/** Returns the key of `ROUTES` that matches `path`, or null. */
export function routeOf(path: string): string | null {
  if (path.startsWith(ITEM_PATH)) return `${ITEM_PATH}{key}`;
  return Object.hasOwn(ROUTES, path) ? path : null;
}

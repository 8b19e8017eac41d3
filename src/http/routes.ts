import { TRANSACTION_COMMANDS_MAX } from '../kv/operations/command-list.ts';
import { WAIT_MS_MAX } from '../requests/wait.ts';
import { FLAGS_MAX } from './values.ts';

/** The routes of the HTTP API. The parser dispatches on them, and openapi.ts generates their description. */

/** A query parameter or a header. */
export interface Parameter {
  readonly description: string;
  /** Defaults to a string. */
  readonly schema?: object;
  /** Set if it has no effect on what a write stores. Otherwise, all copies with one request ID must agree on it. */
  readonly isExemptFromFingerprint?: true;
}

type Parameters = Readonly<Record<string, Parameter>>;

export interface Operation {
  readonly id:
    | 'getItem'
    | 'putItem'
    | 'deleteItem'
    | 'listItems'
    | 'listLocks'
    | 'whoami'
    | 'getDataPage'
    | 'transact'
    | 'describe';
  readonly summary: string;
  readonly query?: Parameters;
  /** The headers that affect the operation. */
  readonly fields?: Parameters;
  /** The type of the body, if the request has one. */
  readonly requestBodyType?: 'bytes' | 'transaction';
  /** The meaning of each status, apart from those that all operations share. */
  readonly responses: Readonly<Record<number, string>>;
  /** The statuses whose responses have an ETag header. */
  readonly statusesWithEtag?: readonly number[];
  /** The type of the body of a 200. */
  readonly responseBodyType?: 'bytes' | 'items' | 'locks' | 'caller' | 'page' | 'committed' | 'description';
}

export type Method = 'GET' | 'PUT' | 'DELETE' | 'POST';

const IF_MATCH: Parameter = {
  description: 'Requires the item to have this ETag or, with *, to exist. A write accepts only one ETag.',
};
const CONDITION_FAILED =
  'The precondition failed, and this request changed nothing. If it was resent without a requestId, an earlier copy may have succeeded.';

/** Far more than a UUID needs. Only a hash of the ID is stored. */
export const REQUEST_ID_BYTES_MAX = 255;
const REQUEST_ID_QUERY: Parameters = {
  requestId: {
    description:
      'A random string, new for each write. All copies of the request that reach a node within ten minutes take effect at most once, and get the same final response.',
    schema: { type: 'string', minLength: 1, maxLength: REQUEST_ID_BYTES_MAX },
    isExemptFromFingerprint: true,
  },
};
const REQUEST_ID_REUSED =
  'A different request has used this requestId, and may have taken effect. This one changed nothing.';

const CLUSTER_QUERY: Parameters = {
  cluster: {
    description: 'The name or id of the cluster that the request is meant for. Any other cluster responds with 421.',
    schema: { type: 'string', minLength: 1 },
    isExemptFromFingerprint: true,
  },
};

const RANGE_QUERY: Parameters = {
  prefix: { description: 'The key prefix. By default, all items match.' },
  from: { description: 'The key to start at, in the order of the listing. The `next` path of a page includes it.' },
  reverse: { description: 'With true, lists the keys in descending byte order.', schema: { type: 'boolean' } },
};
const LIMIT: Parameter = {
  description: 'The maximum number of entries in the page. A page may have fewer, and never has over 1000.',
  schema: { type: 'integer', minimum: 1 },
};

export const ITEM_PATH = '/items/';
export const DATA_PAGE_PATH = '/data';

export const ROUTES: Readonly<Record<string, Readonly<Partial<Record<Method, Operation>>>>> = {
  [`${ITEM_PATH}{key}`]: {
    GET: {
      id: 'getItem',
      summary: 'Get the value of an item',
      query: CLUSTER_QUERY,
      fields: {
        'If-None-Match': { description: 'Returns 304 if the item still has this ETag.' },
        'If-Match': IF_MATCH,
      },
      responses: {
        200: 'The value. The ETag changes with every write.',
        304: 'The item still has the ETag in If-None-Match.',
        404: 'The item does not exist.',
        412: CONDITION_FAILED,
      },
      statusesWithEtag: [200, 304],
      responseBodyType: 'bytes',
    },
    PUT: {
      id: 'putItem',
      summary: 'Store an item',
      query: {
        ttl: {
          description: 'The TTL in seconds. By default, the item never expires.',
          schema: { type: 'integer', minimum: 1 },
        },
        keepTtl: {
          description: 'Keeps the expiration time of an existing item. Not with ttl or the condition *.',
          schema: { type: 'boolean' },
        },
        waitMs: {
          description:
            "With If-None-Match: *, waits up to this long in the key's lock queue, and stores the item at its turn. After a 412, the request never takes effect. With 0, it fails if the item exists or has waiters.",
          schema: { type: 'integer', minimum: 0, maximum: WAIT_MS_MAX },
          isExemptFromFingerprint: true,
        },
        waitedMs: {
          description:
            'With waitMs, how long earlier requests for this lock have waited. It keeps their place in the queue.',
          schema: { type: 'integer', minimum: 0 },
          isExemptFromFingerprint: true,
        },
        ...REQUEST_ID_QUERY,
        flags: {
          description: 'The flags from which memcached clients tell how to decode the value. Defaults to 0.',
          schema: { type: 'integer', minimum: 0, maximum: FLAGS_MAX },
        },
        ...CLUSTER_QUERY,
      },
      fields: {
        'If-Match': IF_MATCH,
        'If-None-Match': { description: 'With *, requires that the item does not exist.' },
      },
      requestBodyType: 'bytes',
      statusesWithEtag: [204],
      responses: {
        204: 'Stored on a majority of the nodes. The response has the new ETag.',
        412: CONDITION_FAILED,
        413: 'The item is too large. Nothing was changed.',
        422: REQUEST_ID_REUSED,
        507: 'The store or a quota is full. Nothing was changed.',
      },
    },
    DELETE: {
      id: 'deleteItem',
      summary: 'Delete an item',
      query: { ...REQUEST_ID_QUERY, ...CLUSTER_QUERY },
      fields: { 'If-Match': IF_MATCH },
      responses: { 204: 'Deleted.', 404: 'The item does not exist.', 412: CONDITION_FAILED, 422: REQUEST_ID_REUSED },
    },
  },
  '/items': {
    GET: {
      id: 'listItems',
      summary: 'List or follow the items whose keys start with a prefix',
      query: {
        ...RANGE_QUERY,
        position: { description: 'For a stream: the event id to resume from, like Last-Event-ID.' },
        limit: LIMIT,
        values: { description: 'With false, the items have no values.', schema: { type: 'boolean' } },
        separator: {
          description:
            'Keys that contain this after the prefix are not listed. Each deeper level is in `prefixes` once.',
        },
        key: {
          description:
            'Reads these items, and omits the missing ones. Not with prefix, from, reverse, separator or match.',
          schema: { type: 'array', items: { type: 'string' } },
        },
        match: {
          description:
            'Lists only the keys that match this pattern as a whole, where * stands for any bytes. Such a page is no snapshot, and can be empty although it has a `next`. Not with separator.',
        },
        ...CLUSTER_QUERY,
      },
      fields: {
        Accept: {
          description:
            'If text/event-stream is preferred to application/json, the response streams the matching items and then every change.',
        },
        'Last-Event-ID': { description: 'For a stream: the id of the last event that the client received.' },
      },
      responses: {
        200: 'A snapshot of up to 1000 items and the path of the next page, or an event stream.',
      },
      responseBodyType: 'items',
    },
  },
  '/locks': {
    GET: {
      id: 'listLocks',
      summary: 'List the held locks whose keys start with a prefix',
      query: { ...RANGE_QUERY, limit: LIMIT, ...CLUSTER_QUERY },
      responses: { 200: 'Up to 1000 locks, and the path of the next page.' },
      responseBodyType: 'locks',
    },
  },
  '/transactions': {
    POST: {
      id: 'transact',
      summary: 'Write several items atomically',
      query: { ...REQUEST_ID_QUERY, ...CLUSTER_QUERY },
      requestBodyType: 'transaction',
      responses: {
        200: 'The transaction was committed. `cas` is the new ETag, without quotes, of every written item.',
        400: `The transaction is invalid, has more than ${TRANSACTION_COMMANDS_MAX} operations, or its keys and values are too large. Nothing was changed.`,
        409: 'An operation failed, so nothing was changed. `operation` is its position, counted from 1, and `reason` says why.',
        413: 'The body is too large. Nothing was changed.',
        422: REQUEST_ID_REUSED,
        501: 'An operation has a min or max, but the upgrade of the cluster is not finished. Nothing was changed.',
        507: 'A quota is full. Nothing was changed. A full store gives 409 with the reason outOfMemory.',
      },
      responseBodyType: 'committed',
    },
  },
  '/whoami': {
    GET: {
      id: 'whoami',
      summary: "Get the cluster's name and id, and the caller's user and grants",
      query: CLUSTER_QUERY,
      responses: { 200: 'The cluster, and what this node lets the caller do.' },
      responseBodyType: 'caller',
    },
  },
  [DATA_PAGE_PATH]: {
    GET: {
      id: 'getDataPage',
      summary: 'Get the page that browses and edits items through this API',
      responses: { 200: 'An HTML page.' },
      responseBodyType: 'page',
    },
  },
  '/openapi.json': {
    GET: {
      id: 'describe',
      summary: 'Get this API description',
      responses: { 200: 'An OpenAPI 3.1 document.' },
      responseBodyType: 'description',
    },
  },
};

export function acceptsRequestId({ query }: Operation): boolean {
  return query?.['requestId'] !== undefined;
}

/** The query parameters of all operations that accept a request ID. */
export const WRITE_PARAMETERS: readonly string[] = Object.values(ROUTES)
  .flatMap((route) => Object.values(route))
  .filter(acceptsRequestId)
  .flatMap(({ query = {} }) => Object.keys(query));

/** Returns the key of `ROUTES` that matches `path`, or null. */
export function matchRoutePath(path: string): string | null {
  if (path.startsWith(ITEM_PATH)) return `${ITEM_PATH}{key}`;
  return Object.hasOwn(ROUTES, path) ? path : null;
}

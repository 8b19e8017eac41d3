import { TRANSACTION_COMMANDS_MAX } from '../kv/operations/command-list.ts';
import { jsonReply } from './replies.ts';
import { acceptsRequestId, type Operation, type Parameter, ROUTES } from './routes.ts';
import { OPERATIONS } from './transactions.ts';
import { FLAGS_MAX } from './values.ts';

/** The description of all requests, as OpenAPI 3.1. docs/openapi.json is the same. */

const stringSchema = (description: string) => ({ type: 'string', description });
const integerSchema = (description: string) => ({ type: 'integer', minimum: 1, description });
const countSchema = (description: string) => ({ type: 'integer', minimum: 0, description });
const arraySchema = (items: object) => ({ type: 'array', items });

const KEY_PROPERTIES = {
  key: stringSchema('The key, if it is text.'),
  keyBase64: stringSchema('The key in base64, if it is not text.'),
};
const VALUE_PROPERTIES = {
  value: stringSchema('The value, if it is text.'),
  valueBase64: stringSchema('The value in base64, if it is not text.'),
};
const CAS_SCHEMA = stringSchema('The ETag without quotes.');
const FLAGS_SCHEMA = {
  ...countSchema('The flags for memcached clients. A write without them stores 0.'),
  maximum: FLAGS_MAX,
};
const NEXT_SCHEMA = { type: ['string', 'null'], description: 'The path of the next page, or null on the last page.' };
const ITEM_PROPERTIES = {
  ...KEY_PROPERTIES,
  cas: CAS_SCHEMA,
  ...VALUE_PROPERTIES,
  size: countSchema('The length of the value in bytes.'),
  ttl: {
    type: ['integer', 'null'],
    description: 'The seconds until it expires, rounded up, or null if it never does.',
  },
  flags: FLAGS_SCHEMA,
};
const LOCK_PROPERTIES = {
  ...KEY_PROPERTIES,
  token: stringSchema("The fencing token, which is the ETag of the lock's item without quotes."),
  label: stringSchema("The holder's label, if it is text. It may be empty."),
  labelBase64: stringSchema('The label in base64, if it is not text.'),
  ttl: countSchema('The seconds until the lock expires, unless it is renewed.'),
  waiters: countSchema('The number of clients in its queue, on all nodes.'),
};

const objectSchema = (required: object, optional: object = {}) => ({
  type: 'object',
  required: Object.keys(required),
  properties: { ...optional, ...required },
});
const jsonObjectContent = (required: object, optional: object = {}) => ({
  'application/json': { schema: objectSchema(required, optional) },
});

const BODY_CONTENT_BY_TYPE = {
  bytes: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
  items: {
    ...jsonObjectContent(
      { items: arraySchema({ type: 'object', properties: ITEM_PROPERTIES }), next: NEXT_SCHEMA },
      {
        prefixes: arraySchema(stringSchema('With a separator: a deeper level, ending in the separator.')),
        prefixesBase64: arraySchema(stringSchema('Such a prefix in base64, if it is not text.')),
      },
    ),
    'text/event-stream': { schema: stringSchema('See docs/reference/http-api.md.') },
  },
  locks: jsonObjectContent({ locks: arraySchema({ type: 'object', properties: LOCK_PROPERTIES }), next: NEXT_SCHEMA }),
  caller: jsonObjectContent({
    cluster: objectSchema({
      name: stringSchema('The name in cluster.json.'),
      id: stringSchema('Differs between clusters with the same name, and changes with a restore.'),
    }),
    user: { type: ['string', 'null'], description: 'The name of the user, or null if the node has no authFile.' },
    grants: objectSchema({
      read: arraySchema(stringSchema('A key prefix that the caller may read. The empty one covers all keys.')),
      write: arraySchema(stringSchema('A key prefix that the caller may also write.')),
    }),
    itemBytesMax: {
      type: 'integer',
      description: "The node's limit for an item: its key, its value and their overhead.",
    },
  }),
  page: { 'text/html': { schema: { type: 'string' } } },
  transaction: jsonObjectContent({
    operations: {
      type: 'array',
      maxItems: TRANSACTION_COMMANDS_MAX,
      items: {
        type: 'object',
        required: ['op'],
        properties: {
          op: { type: 'string', enum: Object.keys(OPERATIONS) },
          ...KEY_PROPERTIES,
          ...VALUE_PROPERTIES,
          // A union would change the type of this field in generated clients.
          ttl: integerSchema(
            'The TTL in seconds. For sumup and sumdown, it applies only to a new counter, and without it, sumdown creates none. The string "never" is accepted too, with which touch removes a TTL.',
          ),
          keepTtl: { type: 'boolean', description: 'For set and cas: keeps the expiration time of an existing item.' },
          cas: stringSchema(
            'For cas and check: the expected ETag without quotes. For check, 0 if the item must not exist.',
          ),
          by: integerSchema('For incr, decr, sumup and sumdown: the delta. Defaults to 1. A counter stops at 0.'),
          min: integerSchema('For sums: the transaction fails with the reason outOfBounds if a sumdown ends lower.'),
          max: integerSchema('For sums: the transaction fails with the reason outOfBounds if a sumup ends higher.'),
          flags: FLAGS_SCHEMA,
        },
      },
    },
  }),
  committed: jsonObjectContent({
    cas: CAS_SCHEMA,
    results: {
      type: 'array',
      items: stringSchema('The result of an operation: a status, or the new value of a counter.'),
    },
  }),
  description: { 'application/json': { schema: { type: 'object' } } },
};

const ERROR_BODY_PROPERTIES = {
  code: stringSchema('A stable, machine-readable error code.'),
  error: stringSchema('A human-readable description of the error.'),
  remedy: stringSchema('How to resolve the error.'),
};
const LIMIT_PROPERTIES = {
  reason: stringSchema('A stable name for the limit or rule that was hit, such as STORE_FULL or REQUEST_IDS_FULL.'),
};
/** The additional properties of some errors, by status. */
const PROBLEM_DETAILS: Readonly<Record<number, object>> = {
  409: {
    operation: integerSchema('The operation that failed, counted from 1.'),
    reason: stringSchema('Why it failed, such as notStored, notFound or outOfBounds.'),
  },
};

const ETAG_HEADER = {
  ETag: {
    description: 'The version of the item, in quotes, for If-Match and If-None-Match.',
    schema: { type: 'string' },
  },
};

const READ_HEADERS = {
  ...ETAG_HEADER,
  'Raftkv-TTL': {
    description: 'The seconds until the item expires, rounded up, or -1 if it never does.',
    schema: { type: 'integer', minimum: -1 },
  },
};

const REPLAY_HEADER = {
  'Idempotent-Replayed': {
    description: 'True if an earlier request with this requestId produced the response. Absent otherwise.',
    schema: { type: 'boolean' },
  },
};
/** The results that are recorded for a request ID. */
const RECORDED_STATUSES = [200, 204, 404, 409, 412, 501, 507];

const COMMON_ERROR_RESPONSES: Readonly<Record<number, string>> = {
  400: 'The request is invalid. Nothing was changed.',
  401: 'Authentication is required, or the credentials are wrong.',
  403: 'The user lacks a permission, the origin is not allowed, or the Host header names another server. Nothing was changed.',
  503: 'Nothing was changed. Retry, preferably on another node.',
};
const WRONG_CLUSTER_RESPONSE = { 421: 'This is not the cluster that the request names. Nothing was changed.' };
const WRITE_ERROR_RESPONSES = { 504: 'The outcome is unknown: the write may have taken effect, or may still do so.' };

const describeParameter = (where: 'query' | 'header', name: string, { description, schema }: Parameter) => ({
  name,
  in: where,
  description,
  schema: schema ?? { type: 'string' },
});

function describeResponse(operation: Operation, method: string, status: number, description: string) {
  const { responseBodyType, statusesWithEtag } = operation;
  const headers = {
    ...(statusesWithEtag?.includes(status) && (method === 'PUT' ? ETAG_HEADER : READ_HEADERS)),
    ...(acceptsRequestId(operation) && RECORDED_STATUSES.includes(status) && REPLAY_HEADER),
  };
  const success = status === 200 && responseBodyType ? BODY_CONTENT_BY_TYPE[responseBodyType] : undefined;
  const content =
    status >= 400
      ? jsonObjectContent({ ...ERROR_BODY_PROPERTIES, ...PROBLEM_DETAILS[status] }, LIMIT_PROPERTIES)
      : success;
  return {
    description,
    ...(Object.keys(headers).length > 0 && { headers }),
    ...(content && method !== 'HEAD' && { content }),
  };
}

function describeOperation(operation: Operation, method: string) {
  const { id, summary, query = {}, fields = {}, requestBodyType, responses } = operation;
  const isRead = method === 'GET' || method === 'HEAD';
  const all = {
    ...COMMON_ERROR_RESPONSES,
    ...(isRead ? {} : WRITE_ERROR_RESPONSES),
    ...('cluster' in query && WRONG_CLUSTER_RESPONSE),
    ...responses,
  };
  return {
    operationId: id,
    summary,
    parameters: [
      ...Object.entries(query).map(([name, one]) => describeParameter('query', name, one)),
      ...Object.entries(fields).map(([name, one]) => describeParameter('header', name, one)),
    ],
    ...(requestBodyType && { requestBody: { required: true, content: BODY_CONTENT_BY_TYPE[requestBodyType] } }),
    responses: Object.fromEntries(
      Object.entries(all).map(([status, meaning]) => [
        status,
        describeResponse(operation, method, Number(status), meaning),
      ]),
    ),
  };
}

/** Every GET route also answers HEAD, but only for an item does that return something useful. */
function describeHeadOperation(getItem: Operation) {
  const responses = { ...getItem.responses, 200: 'The item exists. Content-Length is the length of its value.' };
  const summary = 'Get the ETag, TTL and length of an item';
  return { ...describeOperation({ ...getItem, summary, responses }, 'HEAD'), operationId: 'headItem' };
}

export function buildOpenApiDocument() {
  const paths = Object.entries(ROUTES).map(([path, route]) => {
    const operations = Object.entries(route).map(([method, operation]): [string, object] => {
      return [method.toLowerCase(), describeOperation(operation, method)];
    });
    if (route.GET?.id === 'getItem') operations.push(['head', describeHeadOperation(route.GET)]);
    const key = { name: 'key', in: 'path', required: true, description: '1 to 250 bytes.', schema: { type: 'string' } };
    return [path, { ...(path.includes('{key}') && { parameters: [key] }), ...Object.fromEntries(operations) }];
  });
  return {
    openapi: '3.1.0',
    info: { title: 'raftkv', version: '1', description: 'A replicated, durable, linearizable key-value store.' },
    security: [{}, { password: [] }],
    paths: Object.fromEntries(paths),
    components: { securitySchemes: { password: { type: 'http', scheme: 'basic' } } },
  };
}

export const OPENAPI_RESPONSE = jsonReply(200, buildOpenApiDocument());

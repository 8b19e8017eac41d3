import { jsonReply } from './replies.ts';
import { type Operation, type Parameter, ROUTES } from './routes.ts';
import { OPERATIONS } from './transactions.ts';

/** The description of all requests, as OpenAPI 3.1. docs/openapi.json is the same. */

const text = (description: string) => ({ type: 'string', description });
const number = (description: string) => ({ type: 'integer', minimum: 1, description });

const KEY = { key: text('The key, if it is text.'), keyBase64: text('The key in base64, if it is not text.') };
const VALUE = {
  value: text('The value, if it is text.'),
  valueBase64: text('The value in base64, if it is not text.'),
};
const CAS = text('The ETag without quotes.');

/** A JSON object that has all these properties. */
const json = (properties: object) => ({
  'application/json': { schema: { type: 'object', required: Object.keys(properties), properties } },
});

const CONTENTS = {
  bytes: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } },
  items: {
    ...json({
      items: { type: 'array', items: { type: 'object', properties: { ...KEY, cas: CAS, ...VALUE } } },
      next: { type: ['string', 'null'], description: 'The path of the next page, or null on the last page.' },
    }),
    'text/event-stream': { schema: text('See docs/reference/http-api.md.') },
  },
  transaction: json({
    operations: {
      type: 'array',
      items: {
        type: 'object',
        required: ['op'],
        properties: {
          op: { type: 'string', enum: Object.keys(OPERATIONS) },
          ...KEY,
          ...VALUE,
          ttl: number('The TTL in seconds.'),
          cas: text('For cas and check: the expected ETag without quotes, or 0 if the item must not exist.'),
          by: number('For incr and decr: the delta. Defaults to 1.'),
        },
      },
    },
  }),
  committed: json({
    cas: CAS,
    results: { type: 'array', items: text('The result of an operation: a status, or the new value of a counter.') },
  }),
  description: { 'application/json': { schema: { type: 'object' } } },
};

const PROBLEM = {
  code: text('A stable, machine-readable error code.'),
  error: text('A human-readable description of the error.'),
  remedy: text('How to resolve the error.'),
};
/** The additional properties of some errors, by status. */
const PROBLEM_DETAILS: Readonly<Record<number, object>> = {
  409: {
    operation: number('The operation that failed, counted from 1.'),
    reason: text('Why it failed, such as notStored or notFound.'),
  },
};

const ETAG = {
  ETag: {
    description: 'The version of the item, in quotes, for If-Match and If-None-Match.',
    schema: { type: 'string' },
  },
};

const EVERYWHERE: Readonly<Record<number, string>> = {
  400: 'The request is invalid. Nothing was changed.',
  401: 'Authentication is required, or the credentials are wrong.',
  403: 'The user lacks a permission, the origin is not allowed, or the Host header names another server. Nothing was changed.',
  503: 'Nothing was changed. Retry, preferably on another node.',
};
const AFTER_WRITES = { 504: 'The outcome is unknown: the write may have taken effect, or may still do so.' };

const parameter = (where: 'query' | 'header', name: string, { description, isNumber }: Parameter) => ({
  name,
  in: where,
  description,
  schema: isNumber ? { type: 'integer', minimum: 1 } : { type: 'string' },
});

function describeResponse({ gives, etagWith }: Operation, method: string, status: number, description: string) {
  const success = status === 200 && gives ? CONTENTS[gives] : undefined;
  const content = status >= 400 ? json({ ...PROBLEM, ...PROBLEM_DETAILS[status] }) : success;
  return {
    description,
    ...(etagWith?.includes(status) && { headers: ETAG }),
    ...(content && method !== 'HEAD' && { content }),
  };
}

function describe(operation: Operation, method: string) {
  const { id, summary, query = {}, fields = {}, takes, responses } = operation;
  const isRead = method === 'GET' || method === 'HEAD';
  const all = { ...EVERYWHERE, ...(isRead ? {} : AFTER_WRITES), ...responses };
  return {
    operationId: id,
    summary,
    parameters: [
      ...Object.entries(query).map(([name, one]) => parameter('query', name, one)),
      ...Object.entries(fields).map(([name, one]) => parameter('header', name, one)),
    ],
    ...(takes && { requestBody: { required: true, content: CONTENTS[takes] } }),
    responses: Object.fromEntries(
      Object.entries(all).map(([status, meaning]) => [
        status,
        describeResponse(operation, method, Number(status), meaning),
      ]),
    ),
  };
}

/** Every GET route also answers HEAD, but only for an item does that return something useful. */
function describeHead(getItem: Operation) {
  const responses = { ...getItem.responses, 200: 'The item exists. Content-Length is the length of its value.' };
  const summary = 'Get the ETag and length of an item';
  return { ...describe({ ...getItem, summary, responses }, 'HEAD'), operationId: 'headItem' };
}

export function describeAll() {
  const paths = Object.entries(ROUTES).map(([path, route]) => {
    const operations = Object.entries(route).map(([method, operation]): [string, object] => {
      return [method.toLowerCase(), describe(operation, method)];
    });
    if (route.GET?.id === 'getItem') operations.push(['head', describeHead(route.GET)]);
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

export const DESCRIPTION = jsonReply(200, describeAll());

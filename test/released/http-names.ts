import { namesInJson } from './json-names.ts';
import type { Facts, Names } from './names.ts';
import { namesInResponse } from './session.ts';

/** The only origin that the cluster under test allows. */
export const HTTP_ORIGIN = 'https://shop.example';
/** One more than `limits.itemBytesMax` allows by default. */
const TOO_LARGE_BYTES = 1024 * 1024 + 1;
/** Two of these do not fit on one page of a listing. */
const PAGE_FILLING_BYTES = 300 * 1024;

interface HttpRequest {
  /** The method and the path. */
  readonly line: string;
  /** Distinguishes requests with the same line. */
  readonly note?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
}

const transaction = (note: string, ...operations: object[]): HttpRequest => ({
  line: 'POST /transactions',
  note,
  body: JSON.stringify({ operations }),
});

/** Each request sees the items that the earlier ones left. */
const REQUESTS: readonly HttpRequest[] = [
  { line: 'PUT /items/http:text', body: 'text' },
  { line: 'PUT /items/http:number?ttl=3600', body: '5' },
  { line: 'PUT /items/http:%FF', body: Uint8Array.of(0xff) },
  { line: 'PUT /items/http:text?ttl=soon', body: 'text' },
  { line: 'PUT /items/large', note: 'too large', body: 'x'.repeat(TOO_LARGE_BYTES) },
  { line: 'PUT /items/new', note: 'if absent', headers: { 'if-none-match': '*' }, body: 'text' },
  { line: 'PUT /items/new', note: 'if absent, but present', headers: { 'if-none-match': '*' }, body: 'text' },
  { line: 'PUT /items/new', note: 'with a stale ETag', headers: { 'if-match': '"1"' }, body: 'text' },
  { line: 'DELETE /items/new', note: 'with a stale ETag', headers: { 'if-match': '"1"' } },
  { line: 'DELETE /items/new' },
  { line: 'DELETE /items/none' },
  { line: 'GET /items/http:text' },
  { line: 'HEAD /items/http:text' },
  { line: 'PUT /items/http:number?keepTtl=true', body: '5' },
  { line: 'GET /items/http:number' },
  { line: 'GET /items/none' },
  { line: 'POST /items/http:text' },
  { line: 'GET /nothing' },
  { line: 'GET /items?prefix=http:' },
  { line: 'PUT /items/page:1', body: 'X'.repeat(PAGE_FILLING_BYTES) },
  { line: 'PUT /items/page:2', body: 'X'.repeat(PAGE_FILLING_BYTES) },
  { line: 'GET /items?prefix=page:' },
  { line: 'GET /items/http:text', note: 'from an allowed origin', headers: { origin: HTTP_ORIGIN } },
  { line: 'GET /items/http:text', note: 'from another origin', headers: { origin: 'https://other.example' } },
  { line: 'OPTIONS /items/http:text', headers: { origin: HTTP_ORIGIN, 'access-control-request-method': 'PUT' } },
  transaction(
    'that commits',
    { op: 'check', key: 'none', cas: '0' },
    { op: 'set', key: 'set', value: '1', ttl: 3600 },
    { op: 'add', keyBase64: '/w==', valueBase64: '/w==' },
    { op: 'replace', key: 'http:text', value: 'text' },
    { op: 'delete', key: 'page:1' },
    { op: 'touch', key: 'page:2', ttl: 3600 },
    { op: 'incr', key: 'http:number', by: 2 },
  ),
  transaction('that decrements', { op: 'decr', key: 'http:number' }),
  transaction('that sums', { op: 'sumup', key: 'sum', by: 2, ttl: 3600 }, { op: 'sumdown', key: 'difference' }),
  transaction('that keeps a TTL', { op: 'set', key: 'sum', value: '1', keepTtl: true }),
  transaction('with a stale CAS value', { op: 'cas', key: 'http:text', value: 'text', cas: '1' }),
  transaction('that adds an existing key', { op: 'add', key: 'http:text', value: 'text' }),
  transaction('with an unknown operation', { op: 'nonsense' }),
  { line: 'PUT /items/lock?ttl=3600&waitMs=10000', headers: { 'if-none-match': '*' }, body: 'ada' },
  { line: 'PUT /items/lock?waitMs=1&waitedMs=1', note: 'held', headers: { 'if-none-match': '*' }, body: 'grace' },
  { line: 'PUT /items/lock?waitMs=soon', headers: { 'if-none-match': '*' }, body: 'grace' },
  { line: 'PUT /items/lock?waitMs=1', note: 'without a condition', body: 'grace' },
  transaction('with a null amount', { op: 'incr', key: 'http:number', by: null }),
  { line: 'PUT /items/once?requestId=1', body: 'ada' },
  { line: 'PUT /items/once?requestId=1', note: 'resent', body: 'ada' },
  { line: 'PUT /items/once?requestId=1', note: 'with another value', body: 'grace' },
  { line: 'PUT /items/once?requestId=', body: 'ada' },
  { line: 'DELETE /items/once?requestId=2' },
  { ...transaction('', { op: 'sumup', key: 'sum' }), line: 'POST /transactions?requestId=3' },
  { line: 'PUT /items/once?requestId=undefined', body: 'ada' },
  { line: 'PUT /items/tree:leaf?flags=2&ttl=3600', body: 'text' },
  { line: 'PUT /items/tree:%FF:leaf', body: 'text' },
  transaction('that sets flags', { op: 'set', key: 'tree:branch:leaf', value: 'text', flags: 2 }),
  { line: 'GET /items?prefix=tree:&limit=1' },
  { line: 'GET /items?prefix=tree:&limit=none' },
  { line: 'GET /items?prefix=tree:&values=false' },
  { line: 'GET /items?prefix=tree:&separator=:' },
  { line: 'GET /items?key=tree:leaf&key=none' },
  { line: 'PUT /items/held:a?ttl=3600', body: '10cc10cc-0000-8000-0000-000000000000 ada' },
  { line: 'PUT /items/held:b?ttl=3600', body: '10cc10cc-0000-8000-0000-000000000001' },
  { line: 'GET /locks?prefix=held:' },
  { line: 'GET /locks?prefix=held:&limit=1' },
  { line: 'GET /data' },
  { line: 'GET /whoami' },
  { line: 'GET /items?match=tree:*leaf&limit=1' },
  { line: 'GET /items?match=' },
  { line: 'PUT /items/tree:leaf?cluster=another', body: 'text' },
  { line: 'GET /items/tree:leaf?cluster=' },
  transaction('that removes a TTL', { op: 'touch', key: 'tree:leaf', ttl: 'never' }),
  { line: 'PUT /items/tree:leaf?ttl=never', body: 'text' },
  { line: 'PUT /items/debt', body: '18446744073709551586' },
  transaction('that spends on a debt', { op: 'sumdown', key: 'debt', min: 0, max: 100 }),
  transaction('that pays a debt', { op: 'sumup', key: 'debt', by: 35, min: 0, max: 100 }),
  transaction('without an upper bound', { op: 'sumup', key: 'debt', max: 'Infinity' }),
  transaction('that decreases a missing counter', { op: 'sumdown', key: 'refund' }),
  { line: 'GET /items/refund' },
];

/** Returns the status codes, headers, fields and events of the HTTP client API at `base`. */
export async function namesOfHttp(base: string): Promise<Names> {
  const names: Record<string, Facts> = {};
  const send = async ({ line, note = '', ...init }: HttpRequest) => {
    const [method = '', path = ''] = line.split(' ');
    const response = await fetch(base + path, { method, ...init });
    names[`HTTP port: ${line} ${note}`.trimEnd()] = await namesInResponse(response);
    return response.headers.get('etag') ?? '';
  };
  for (const request of REQUESTS) await send(request);
  const etag = await send({ line: 'GET /items/http:text' });
  await send({ line: 'GET /items/http:text', note: 'unchanged', headers: { 'if-none-match': etag } });
  await send({ line: 'PUT /items/http:text', note: 'with its ETag', headers: { 'if-match': etag }, body: 'text' });
  return {
    ...names,
    'HTTP port: event stream': await namesInStream(base),
    'HTTP port: GET /openapi.json': await documentedStatusCodes(base),
  };
}

/** The events of an initial copy, followed by a deletion. */
async function namesInStream(base: string): Promise<Facts> {
  const response = await fetch(`${base}/items?prefix=http:`, { headers: { accept: 'text/event-stream' } });
  let text = '';
  let isDeleted = false;
  for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += chunk;
    if (/"cas":null.*event: current\n.*\n\n/s.test(text)) break;
    if (isDeleted || !text.includes('event: current')) continue;
    isDeleted = true;
    await fetch(`${base}/items/http:text`, { method: 'DELETE' });
  }
  const events = Array.from(text.matchAll(/^event: (\w+)$/gm), ([line]) => [line, []]);
  const messages = Array.from(text.matchAll(/^data: (\{.*\})$/gm), ([, json = '']) => JSON.parse(json));
  return { 'status code': [`${response.status}`], ...Object.fromEntries(events), ...namesInJson(messages) };
}

/** Includes the status codes that are hard to provoke. */
async function documentedStatusCodes(base: string): Promise<Facts> {
  const { paths } = (await (await fetch(`${base}/openapi.json`)).json()) as {
    paths: Record<string, Record<string, { responses?: object }>>;
  };
  return Object.fromEntries(
    Object.entries(paths).flatMap(([path, methods]) =>
      Object.entries(methods).flatMap(([method, { responses }]) =>
        responses === undefined ? [] : [[`${method.toUpperCase()} ${path}`, Object.keys(responses)]],
      ),
    ),
  );
}

import { randomBytes, randomUUID } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { ROUTES } from '../../../src/http/routes.ts';
import { newLibraryClient } from '../../support/client-port.ts';
import { COUNT, serve, transactionOf } from './request-id-store.ts';

const UUID = '6f1c2a0e-7b1d-4c55-9a53-0d6f3f1f8b21';
const countWith = (fields: object) => ({ body: JSON.stringify({ ...fields, ...JSON.parse(COUNT.body) }) });

it.each([
  ...['undefined', 'null', 'NULL', 'None', 'nil', '<nil>', '%!s(<nil>)', '(null)', 'NaN', ' ', '""'],
  ...['$id', `\${id}`, '$REQUEST_ID', '$(uuidgen)', '`uuidgen`', '{request_id}', '{uuid.uuid4()}', '{{id}}', '#{id}'],
  ...['$1', 'undefined\n'],
  ...['%ID%', '%s', '<uuid>', '[object Promise]', '<function uuid4 at 0x7f>', UUID.replace(/\w/g, '0')],
])('rejects the request ID %j, which every write of a program would share', async (id) => {
  const { send, replica } = await serve();
  const { status, body } = await send(`POST /transactions?requestId=${encodeURIComponent(id)}`, COUNT);
  expect([status, body, replica.machine.items]).toEqual([400, expect.stringContaining('not set'), 0]);
});

it.each([
  '?ttl=30',
  ';ttl=30',
  ',ttl=30',
  'ttl=30',
  '%26ttl%3D30',
  '%26amp;ttl=30',
  '?keepTtl=true',
  '?cluster=staging',
  '?waitMs=9&ttl=9',
])('rejects a request ID that has swallowed `%s`', async (rest) => {
  const { send, replica } = await serve();
  const { status, body } = await send(`PUT /items/lock?requestId=${UUID}${rest}`, { body: 'v' });
  expect([status, body, replica.machine.items]).toEqual([400, expect.stringContaining('would be ignored'), 0]);
});

it('accepts short, sequential and structured request IDs', async () => {
  const { send } = await serve();
  const ids = [
    ...['0', '1', 'a', 'id', 'nan', 'undefined-17', 'nullable', 'order:7?v=2', 'a=1;b=2', 'Abttl==', '$2b$10$abc'],
    ...[`{${UUID}}`, `"${UUID}"`, '<7@host>', '{"job":7}', randomUUID(), randomBytes(16).toString('base64')],
  ];
  for (const id of ids) await send(`POST /transactions?requestId=${encodeURIComponent(id)}`, COUNT);
  expect((await send('GET /items/n')).body).toBe(`${ids.length}`);
});

it.each([
  { dryRun: true },
  { commit: false },
  { cluster: 'staging' },
  { requestId: '7' },
  { 'If-Match': '7' },
  { ttl: 60 },
  { options: { ttl: 60 } },
])('rejects a transaction with %j next to its operations', async (fields) => {
  const { send, replica } = await serve();
  const { status, body } = await send('POST /transactions', countWith(fields));
  expect({ status, items: replica.machine.items }).toEqual({ status: 400, items: 0 });
  expect(body).toContain(`${Object.keys(fields)[0]}\\" is unknown`);
});

it('accepts empty fields next to the operations, and those that repeat the URL', async () => {
  const { send } = await serve({ cluster: 'live' });
  await send('POST /transactions', countWith({ requestId: null, comment: '', conditions: [] }));
  const repeated = countWith({ requestId: UUID, cluster: 'live' });
  for (let i = 0; i < 2; i++) await send(`POST /transactions?requestId=${UUID}&cluster=live`, repeated);
  expect((await send('GET /items/n')).body).toBe('2');
});

it.each([
  ['PUT /items/a', { 'raftkv-ttl': '60' }],
  ['DELETE /items/a', { 'raftkv-ttl': '60' }],
  ['GET /items?prefix=a', { 'if-match': '"1"' }],
  ['GET /items?position=7f-1', {}],
  ['GET /items?from=b', { accept: 'text/event-stream' }],
])('rejects %s with the headers %j, of which it could honor only a part', async (request, headers) => {
  const { send, replica } = await serve();
  const { status } = await send(request, { headers });
  expect({ status, items: replica.machine.items }).toEqual({ status: 400, items: 0 });
});

it('tells copies apart by a parameter or header that is added to a route', async () => {
  const put = ROUTES['/items/{key}']?.PUT ?? expect.unreachable();
  const { query, fields } = put;
  onTestFinished(() => void Object.assign(put, { query, fields }));
  const { send } = await serve();
  const statusOf = async (rest: string, headers = {}) =>
    (await send(`PUT /items/a?${rest}`, { body: 'v', headers })).status;
  await statusOf('requestId=1');
  const added = { description: '' };
  Object.assign(put, { query: { ...query, color: added }, fields: { ...fields, Shape: added } });
  expect(await statusOf('requestId=1')).toBe(204);
  expect(await statusOf('requestId=1&color=red')).toBe(422);
  expect(await statusOf('requestId=1', { shape: 'round' })).toBe(422);
});

it('warns a retry with reordered fields that the first request may have taken effect', async () => {
  const { send } = await serve();
  await send('POST /transactions?requestId=1', COUNT);
  const { status, body } = await send('POST /transactions?requestId=1', transactionOf({ key: 'n', op: 'sumup' }));
  expect([status, body]).toEqual([422, expect.stringMatching(/may have taken effect.*byte for byte/)]);
});

it.each([1001, 5000])('names the limit to a transaction with %i operations', async (length) => {
  const keys = Array.from({ length }, (_, i) => `${i}`);
  const { send } = await serve();
  const response = await send('POST /transactions', transactionOf(...keys.map((key) => ({ op: 'delete', key }))));
  expect(response).toMatchObject({ status: 400, body: expect.stringContaining('at most 1000') });
  const written = (await newLibraryClient()).transact(async (transaction) =>
    keys.map((key) => transaction.set(key, 'v')),
  );
  await expect(written).rejects.toMatchObject({ reason: 'TOO_LARGE', remedy: expect.stringContaining('at most 1000') });
});

import { describe, expect, it } from 'vitest';
import { HttpParser } from '../../src/http/parser.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import { Random } from '../support/random.ts';
import { readRequests } from './requests.ts';

const HOST = 'Host: localhost:15211\r\n';
const CHUNKED_PUT = `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n`;
const TRANSACTION = '{"operations":[{"op":"decr","key":"stock","by":2},{"op":"set","key":"a","valueBase64":"AA=="}]}';

/** Pipelined requests, each with its expected parse result. */
const REQUESTS: readonly (readonly [sent: string, read: string])[] = [
  [`GET /items/a HTTP/1.1\r\n${HOST}\r\n`, 'gets a'],
  [`HEAD /items/a%20%C3%bc/b HTTP/1.1\r\n${HOST}\r\n`, 'gets a \u00c3\u00bc/b'],
  [`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 6\r\n\r\n1\r\n\r\n2`, 'put a 0 0:0 1\r\n\r\n2'],
  [`PUT /items/%61?ttl=60 HTTP/1.1\r\n${HOST}content-length:\t2 \r\n\r\nhi`, 'put a 60 0:0 hi'],
  [`\r\nPUT /items/a?ttl=2592001 HTTP/1.1\r\n${HOST}\r\n`, 'put a 2593001 0:0 '],
  [`PUT /items/a HTTP/1.1\r\n${HOST}If-None-Match: *\r\nContent-Length: 1\r\n\r\n1`, 'add a 0 0:0 1'],
  [`PUT /items/a HTTP/1.1\r\n${HOST}If-Match: *\r\nContent-Length: 1\r\n\r\n1`, 'replace a 0 0:0 1'],
  [`PUT /items/a HTTP/1.1\r\n${HOST}If-Match: "4294967298"\r\nContent-Length: 1\r\n\r\n1`, 'cas a 0 1:2 1'],
  [`PUT /items/a HTTP/1.1\r\n${HOST}If-Match: W/"7"\r\nContent-Length: 1\r\n\r\n1`, '412'],
  [
    `PUT /items/b HTTP/1.1\r\n${HOST}Transfer-Encoding: Chunked\r\n\r\n3\r\nab\n\r\n0a ; x=y\r\n0123456789\r\n00\r\n\r\n`,
    'put b 0 0:0 ab\n0123456789',
  ],
  [`${CHUNKED_PUT}1\r\n1\r\n0\r\nDigest: sha-256=x\r\nIf-Match: "7"\r\n\r\n`, 'put a 0 0:0 1'],
  [`PUT /items/a HTTP/1.1\r\n${HOST}If-Match: \r\nContent-Length: 1\r\n\r\n1`, '400'],
  [`DELETE /items/a HTTP/1.1\r\n${HOST}If-Match:\r\n\r\n`, '400'],
  [`DELETE /items/a HTTP/1.1\r\n${HOST}\r\n`, 'delete a'],
  [`DELETE /items/a HTTP/1.1\r\n${HOST}If-Match: "7"\r\n\r\n`, 'delete a 7'],
  [`GET /items?prefix=a%3a&from=a+b HTTP/1.1\r\n${HOST}\r\n`, 'list a: a b null'],
  [`GET http://items/items/abc HTTP/1.1\r\n${HOST}\r\n`, 'gets abc'],
  [`GET http://localhost/items HTTP/1.1\r\nHost: other\r\n\r\n`, 'list   null'],
  [
    `POST /transactions HTTP/1.1\r\n${HOST}Content-Length: ${TRANSACTION.length}\r\n\r\n${TRANSACTION}`,
    'transact 2 63',
  ],
  [`POST /transactions HTTP/1.1\r\n${HOST}If-Match: "7"\r\nContent-Length: 2\r\n\r\n{}`, '400'],
  [`GET /items/a HTTP/1.1\r\n${HOST}X: ${'x'.repeat(300)}\r\n\r\n`, 'gets a'],
  [`GET /openapi.json HTTP/1.1\r\n${HOST}\r\n`, '200'],
  [`OPTIONS /items HTTP/1.1\r\n${HOST}\r\n`, '204'],
  [`PATCH /items/a HTTP/1.1\r\n${HOST}\r\n`, '405'],
  [`GET /nothing HTTP/1.1\r\n${HOST}\r\n`, '404'],
  [`GET /items?&prefi%78=a& HTTP/1.1\r\n${HOST}\r\n`, 'list a  null'],
  [`GET /items?count=5 HTTP/1.1\r\n${HOST}\r\n`, '400'],
  [`PUT /items/a?ttl=0 HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n1`, '400'],
  [`GET /items/%4 HTTP/1.1\r\n${HOST}\r\n`, '400'],
  [`GET /items?position=7f-1 HTTP/1.1\r\n${HOST}Accept: text/event-stream\r\n\r\n`, 'follow   7f-1 last'],
];

const sent = Buffer.from(REQUESTS.map(([text]) => text).join(''), 'latin1');
const read = REQUESTS.map(([, request]) => request);

/**
 * Requests that other HTTP implementations might parse differently, or that could be expensive. Parsing stops after
 * them.
 */
const REFUSED: Readonly<Record<string, string>> = {
  'two lengths': `PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\nContent-Length: 1\r\n\r\n1`,
  'a length and chunks': `PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
  'a length with a sign': `PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: +1\r\n\r\n1`,
  'an unknown coding': `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n`,
  'chunks of HTTP/1.0': 'PUT /items/a HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
  'a space before the colon': `PUT /items/a HTTP/1.1\r\n${HOST}Content-Length : 1\r\n\r\n1`,
  'a folded line': `GET /items/a HTTP/1.1\r\n${HOST}X: 1\r\n 2\r\n\r\n`,
  'a bare line end': `GET /items/a HTTP/1.1\n${HOST}\r\n`,
  'a bare line end in a field': `GET /items/a HTTP/1.1\r\n${HOST}X: 1\nY: 2\r\n\r\n`,
  'a bare return in a field': `GET /items/a HTTP/1.1\r\n${HOST}X: 1\rY: 2\r\n\r\n`,
  'a zero byte': `GET /items/a HTTP/1.1\r\n${HOST}X: \0\r\n\r\n`,
  'two spaces': `GET  /items/a HTTP/1.1\r\n${HOST}\r\n`,
  'no host': 'GET /items/a HTTP/1.1\r\n\r\n',
  'another version': `GET /items/a HTTP/2.0\r\n${HOST}\r\n`,
  'another protocol': 'set a 0 0 1\r\n1\r\n',
  'a chunk without a length': `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n\r\n`,
  'a chunk that is longer than it says': `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n0\r\n\r\n`,
  'a bare line end behind a chunk': `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n1;x\na\r\n0\r\n\r\n`,
  'a trailer that is not a field': `${CHUNKED_PUT}0\r\nGET /items/a HTTP/1.1\r\n\r\n`,
  'a bare line feed in a trailer': `${CHUNKED_PUT}0\r\nX: 1\n\n`,
  'a trailer that is too long': `${CHUNKED_PUT}0\r\n${'X: 1\r\n'.repeat(1400)}\r\n`,
  'two Host fields': `GET /items/a HTTP/1.1\r\n${HOST}${HOST}\r\n`,
  'a body without a meaning': `GET /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n1`,
  'a body for nothing': `POST /nothing HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n1`,
  'a body that is too long': `PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 4096\r\n\r\n`,
  'a head without an end': `GET /items/a HTTP/1.1\r\n${'X: 1\r\n'.repeat(2000)}`,
};

describe('the HTTP parser', () => {
  it('reads all kinds of requests', () => {
    expect(readRequests([sent])).toEqual(read);
  });

  it('parses the same requests however their bytes are split', () => {
    for (const [text, request] of REQUESTS) {
      const bytes = Buffer.from(text, 'latin1');
      for (let at = 1; at < bytes.length; at++) {
        expect(readRequests([bytes.subarray(0, at), bytes.subarray(at)]), `${text} cut at ${at}`).toEqual([request]);
      }
    }
    expect(readRequests([...sent].map((byte) => Buffer.of(byte)))).toEqual(read);
  });

  it('reads a chunked body, whatever follows it', () => {
    const put = `PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n`;
    const get = `GET /items/a HTTP/1.1\r\n${HOST}\r\n`;
    expect(readRequests([Buffer.from(put + get.repeat(2000))])).toHaveLength(2001);
  });

  it('prefers Last-Event-ID to the position parameter', () => {
    const fields = `${HOST}Accept: text/event-stream\r\nLast-Event-ID: none\r\n`;
    expect(readRequests([Buffer.from(`GET /items?position=7f-1 HTTP/1.1\r\n${fields}\r\n`)])).toEqual([
      'follow   none last',
    ]);
  });

  it.each([
    ['text/event-stream', 'follow'],
    ['Text/Event-Stream', 'follow'],
    ['a/b,text/event-stream ;', 'follow'],
    ['text/event-stream;q=0.1', 'follow'],
    ['text/event-stream, */*', 'follow'],
    ['application/json;q=0.9, text/event-stream', 'follow'],
    ['application/json; Q=0, */*, text/event-stream;charset=utf-8;q=0.5', 'follow'],
    ['application/json', 'list'],
    ['text/event-streams', 'list'],
    ['*/*', 'list'],
    ['text/*', 'list'],
    ['application/json, text/event-stream', 'list'],
    ['text/event-stream, application/json', 'list'],
    ['text/event-stream;q=0', 'list'],
    ['*/*, text/event-stream;q=0.9', 'list'],
    ['application/*, text/event-stream;q=0.9', 'list'],
  ])('treats Accept: %s as a request to %s', (accept, command) => {
    const [request] = readRequests([Buffer.from(`GET /items HTTP/1.1\r\n${HOST}Accept: ${accept}\r\n\r\n`)]);
    expect(request?.split(' ')[0]).toBe(command);
  });

  it.each([
    'GET /items/a HTTP/1.1\nHost: localhost\n\n',
    'GET /items/a HTTP/1.1\r\nHost: localhost\r\n\n',
    `${CHUNKED_PUT}0\r\n\n`,
  ])('rejects bare line feeds without waiting for more: %j', (request) => {
    expect(readRequests([Buffer.from(request)])).toEqual(['400 last']);
  });

  it('sends 100 Continue only to HTTP/1.1 clients', () => {
    const send = (version: string) =>
      readRequests([
        Buffer.from(`PUT /items/a HTTP/${version}\r\n${HOST}Expect: 100-continue\r\nContent-Length: 1\r\n\r\n`),
        Buffer.from('1'),
      ]);
    expect(send('1.1')).toEqual(['100', 'put a 0 0:0 1']);
    expect(send('1.0')).toEqual(['put a 0 0:0 1 last']);
  });

  for (const [what, request] of Object.entries(REFUSED)) {
    it(`refuses ${what}, and reads nothing behind it`, () => {
      const bytes = Buffer.from(`${request}GET /items/b HTTP/1.1\r\n${HOST}\r\n`, 'latin1');
      const [first, ...rest] = readRequests([bytes]);
      expect(first).toMatch(/^4\d\d last$/);
      expect(rest).toEqual([]);
      expect(readRequests([...bytes].map((byte) => Buffer.of(byte)))).toEqual([first]);
    });
  }

  it('rejects a request again when it is parsed again', () => {
    const refusal = Buffer.from('HTTP/1.1 401');
    const guard = { originOf: () => '', check: () => refusal };
    const parser = new HttpParser(DEFAULT_CLIENT_LIMITS, guard, () => 0);
    const bytes = Buffer.from(`GET /items/a HTTP/1.1\r\n${HOST}\r\n`);
    for (const look of ['first', 'second']) {
      parser.parse(bytes, 0, bytes.length, parser.scannedBytes);
      expect(parser.reply, look).toBe(refusal);
    }
  });

  it('parses corrupted requests the same however they are split', { tags: 'long' }, () => {
    const random = new Random(1);
    for (let round = 0; round < 2000; round++) {
      const [text = ''] = REQUESTS[random.below(REQUESTS.length)] ?? [];
      const damaged = Buffer.from(text + text, 'latin1');
      for (let left = 1 + random.below(3); left > 0; left--) damaged[random.below(damaged.length)] = random.below(256);
      const whole = readRequests([damaged]);
      const at = random.below(damaged.length);
      expect(readRequests([damaged.subarray(0, at), damaged.subarray(at)]), JSON.stringify(`${damaged}`)).toEqual(
        whole,
      );
    }
  });
});

import { expect, it } from 'vitest';
import { buildOpenApiDocument } from '../../src/http/openapi.ts';

const { paths } = buildOpenApiDocument();

it('declares the ETag header that compare-and-set needs', () => {
  const { get, head, put } = paths['/items/{key}'];
  for (const response of [get.responses[200], get.responses[304], head.responses[200], put.responses[204]]) {
    expect(response.headers.ETag.schema).toEqual({ type: 'string' });
  }
});

it('describes HEAD as an operation of its own, without response bodies', () => {
  const { head } = paths['/items/{key}'];
  expect(head.operationId).toBe('headItem');
  expect(JSON.stringify(head.responses)).not.toContain('"content"');
});

it('describes which operation of a transaction failed, and why', () => {
  const { schema } = paths['/transactions'].post.responses[409].content['application/json'];
  expect(schema.required).toEqual(['code', 'error', 'remedy', 'operation', 'reason']);
});

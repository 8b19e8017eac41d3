import { expect, it } from 'vitest';
import { dataPageUrl } from '../../../src/page/model/data-link.ts';

it('links to the host of the live page, unless the HTTP port has its own', () => {
  expect(dataPageUrl({}, 'db')).toBeNull();
  expect(dataPageUrl({ http: { port: 1, tls: true } }, '[::2]')).toBe('https://[::2]:1/data');
  expect(dataPageUrl({ http: { port: 1, tls: false, host: '::1' } }, 'db')).toBe('http://[::1]:1/data');
});

import { describe, expect, it } from 'vitest';
import { isNodeCertificate, isOperatorCertificate, nodeUri, operatorUri } from '../../src/base/node-names.ts';

describe('a certificate', () => {
  it.each([
    ['URI:raftkv://demo/node/1', true],
    ['DNS:localhost, URI:raftkv://demo/node/1, IP Address:127.0.0.1', true],
    ['URI:raftkv://demo/node/11', false],
    ['URI:raftkv://Demo/node/1', false],
    ['DNS:raftkv://demo/node/1', false],
    // How a runtime that does not escape commas in a name would print it.
    ['DNS:"a, URI:raftkv://demo/node/1, b"', false],
    ['', false],
    [undefined, false],
  ])('with the names %j identifies node 1 of demo: %s', (names, expected) => {
    expect(isNodeCertificate(names, 'demo', 1)).toBe(expected);
  });

  it.each([
    ['demo', 'raftkv://demo/node/1'],
    ['a_b.c-2', 'raftkv://a_b.c-2/node/1'],
    // Go and Java accept only a domain name as the host.
    ['prod.', 'raftkv:/prod./node/1'],
    ['a..b', 'raftkv:/a..b/node/1'],
    ['x'.repeat(64), `raftkv:/${'x'.repeat(64)}/node/1`],
  ])('for cluster %s names node 1 as %s, and is also accepted with the cluster name as the host', (cluster, uri) => {
    expect(nodeUri(cluster, 1)).toBe(uri);
    for (const names of [`URI:${uri}`, `URI:raftkv://${cluster}/node/1`]) {
      expect(isNodeCertificate(names, cluster, 1)).toBe(true);
      expect(isNodeCertificate(names, cluster, 2)).toBe(false);
      expect(isNodeCertificate(names, `${cluster}x`, 1)).toBe(false);
      expect(isOperatorCertificate(names, cluster)).toBe(true);
    }
    expect(isOperatorCertificate(`URI:${operatorUri(cluster)}`, cluster)).toBe(true);
    expect(isOperatorCertificate(`URI:raftkv://${cluster}/admins`, cluster)).toBe(false);
  });
});

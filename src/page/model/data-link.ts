import type { ClusterView } from '../../server/feed/types.ts';

/**
 * Returns the address of the node's data page, or null if the node has no HTTP port.
 * @param pageHost the host name in the live page's URL, which unlike the configured one also works through a tunnel
 */
export function dataPageUrl({ http }: Pick<ClusterView, 'http'>, pageHost: string): string | null {
  if (!http) return null;
  const host = http.host?.includes(':') ? `[${http.host}]` : (http.host ?? pageHost);
  return `${http.tls ? 'https' : 'http'}://${host}:${http.port}/data`;
}

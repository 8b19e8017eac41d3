import { type Bytes, encodeUtf8 } from './bytes.ts';
import { requestJson, type Send } from './http.ts';

/** Which cluster the page is connected to, and what its user may do there. */

export interface Identity {
  readonly cluster: { readonly name: string; readonly id: string };
  readonly user: string | null;
  readonly grants: { readonly read: readonly Bytes[]; readonly write: readonly Bytes[] };
  readonly itemBytesMax: number;
}

export async function readIdentity(send: Send, signal: AbortSignal): Promise<Identity> {
  const { cluster, user, grants, itemBytesMax } = await requestJson<Identity>(send, '/whoami', signal);
  return { cluster, user, grants: { read: outermost(grants.read), write: outermost(grants.write) }, itemBytesMax };
}

/** Drops the prefixes that others include, so that no key is listed twice. */
function outermost(prefixes: readonly string[]): Bytes[] {
  const sorted = prefixes.map(encodeUtf8).sort();
  return sorted.filter((prefix, at) => !covers(sorted.slice(0, at), prefix));
}

export const covers = (prefixes: readonly Bytes[], key: Bytes): boolean =>
  prefixes.some((each) => key.startsWith(each));

/** Makes every other cluster refuse the requests. The path of a next page names the cluster already. */
export function pinToCluster(send: Send, id: string): Send {
  return (path, init) =>
    send(/[?&]cluster=/.test(path) ? path : `${path}${path.includes('?') ? '&' : '?'}cluster=${id}`, init);
}

import { type LocalCluster, parseJson, type RaftkvClient, stringifyJson } from 'raftkv';

/** Uses what this release added to the package: it must compile with every later one. It is never run. */
export async function markPaid(store: RaftkvClient, key: string): Promise<boolean> {
  const item = await store.getItem(key);
  if (item === null) return false;
  const order = parseJson<{ id: number | bigint }>(item.value);
  return store.cas(key, stringifyJson({ ...order, paid: true }), item.unique);
}

export const serializer: { parse: typeof parseJson; stringify: typeof stringifyJson } = {
  parse: (text) => parseJson(`${text}`),
  stringify: () => 'null',
};

export const httpUrls = (cluster: LocalCluster): string[] =>
  (cluster.httpAddresses ?? []).map((address) => `http://${address}`);

export const withHttp = (cluster: LocalCluster): LocalCluster => ({ ...cluster, httpAddresses: ['127.0.0.1:15211'] });

/**
 * The largest node id. Fits the peer handshake and the header of a
 * write batch with room to spare, and stays readable in a log.
 */
export const NODE_ID_MAX = 65_535;

/** For a sentence: "node 1", or "nodes 1, 2 and 3". */
export function listed(ids: readonly number[]): string {
  const last = ids.at(-1);
  if (ids.length === 1) return `node ${last}`;
  return `nodes ${ids.slice(0, -1).join(', ')} and ${last}`;
}

/** Equal for two spellings of one host, as far as that can be told without a name server. */
export function canonicalHost(host: string): string {
  const lower = host.toLowerCase();
  return lower === 'localhost' ? '127.0.0.1' : lower;
}

/**
 * The URI that names a node in a certificate, as one of its subject alternative names. A certificate without such a URI
 * may authenticate a client, but never a node.
 */
export function nodeUri(clusterName: string, nodeId: number): string {
  return `${clusterUri(clusterName)}/node/${nodeId}`;
}

/** The URI that names an operator of the cluster in a certificate. */
export function operatorUri(clusterName: string): string {
  return `${clusterUri(clusterName)}/admin`;
}

/**
 * The host of a URI in a certificate must be a domain name. Otherwise Go refuses the certificate, and Java reads none
 * of its names.
 */
const DOMAIN_NAME = /^[^.]{1,63}(?:\.[^.]{1,63})*$/;

/** Cluster names such as `prod.` are no domain names: they stand in the path, and the URI has no host. */
function clusterUri(clusterName: string): string {
  return `raftkv:${DOMAIN_NAME.test(clusterName) ? '//' : '/'}${clusterName}`;
}

/** @param alternativeNames the subject alternative names of a certificate, as Node.js formats them. */
export function isNodeCertificate(alternativeNames: string | undefined, clusterName: string, nodeId: number): boolean {
  return urisIn(alternativeNames).includes(withoutSlashes(nodeUri(clusterName, nodeId)));
}

/**
 * Whether the holder may do everything at the admin ports of the cluster. That is an operator, and every node: with its
 * key one can join the cluster as that node, which gives all data and the right to change members anyway. So tools on
 * the machine of a node need no certificate of their own.
 */
export function isOperatorCertificate(alternativeNames: string | undefined, clusterName: string): boolean {
  const operator = withoutSlashes(operatorUri(clusterName));
  const nodes = withoutSlashes(nodeUri(clusterName, 0)).slice(0, -1);
  return urisIn(alternativeNames).some((name) => name === operator || name.startsWith(nodes));
}

/** The URIs of a certificate, each without the slashes before the name of the cluster. */
function urisIn(alternativeNames: string | undefined): string[] {
  // Node.js quotes names that contain separators. Such a name could contain the text of ours, which is never quoted.
  if (alternativeNames === undefined || alternativeNames.includes('"')) return [];
  const names = alternativeNames.split(', ');
  return names.flatMap((name) => (name.startsWith('URI:') ? [withoutSlashes(name.slice('URI:'.length))] : []));
}

/** With and without a host the URI means the same: older versions write every cluster name as the host. */
function withoutSlashes(uri: string): string {
  return uri.replace(/^raftkv:\/\/?/, 'raftkv:');
}

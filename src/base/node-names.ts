/** How nodes are identified: by id in messages, and by URI in TLS certificates. */

/** The largest node id. It easily fits the peer handshake and the write batch header, and stays readable in logs. */
export const NODE_ID_MAX = 65_535;

/** Normalizes a host so that different spellings compare equal, as far as is possible without a DNS lookup. */
export function canonicalHost(host: string): string {
  const lower = host.toLowerCase();
  return lower === 'localhost' ? '127.0.0.1' : lower;
}

/**
 * Returns the URI that identifies a node in a certificate's subject alternative names. A certificate without such a URI
 * can authenticate a client, but never a node.
 */
export function nodeUri(clusterName: string, nodeId: number): string {
  return `${clusterUri(clusterName)}/node/${nodeId}`;
}

/** Returns the URI that identifies a cluster operator in a certificate. */
export function operatorUri(clusterName: string): string {
  return `${clusterUri(clusterName)}/admin`;
}

/**
 * The host of a URI in a certificate must be a domain name. Otherwise Go rejects the certificate, and Java ignores all
 * of its alternative names.
 */
const DOMAIN_NAME_PATTERN = /^[^.]{1,63}(?:\.[^.]{1,63})*$/;

/** A cluster name that is not a valid domain name, such as `prod.`, goes into the URI's path instead of its host. */
function clusterUri(clusterName: string): string {
  return `raftkv:${DOMAIN_NAME_PATTERN.test(clusterName) ? '//' : '/'}${clusterName}`;
}

/** @param alternativeNames the subject alternative names of a certificate, as Node.js formats them. */
export function isNodeCertificate(alternativeNames: string | undefined, clusterName: string, nodeId: number): boolean {
  return extractSanUris(alternativeNames).includes(normalizeCertificateUri(nodeUri(clusterName, nodeId)));
}

/**
 * Whether the certificate grants full access to the cluster's admin ports. Operator and node certificates both do: a
 * node's key already lets its holder join the cluster, read all data and change the membership. Tools on a node's
 * machine therefore need no certificate of their own.
 */
export function isOperatorCertificate(alternativeNames: string | undefined, clusterName: string): boolean {
  const operator = normalizeCertificateUri(operatorUri(clusterName));
  const nodes = normalizeCertificateUri(nodeUri(clusterName, 0)).slice(0, -1);
  return extractSanUris(alternativeNames).some((name) => name === operator || name.startsWith(nodes));
}

/** Returns the URIs among a certificate's alternative names, normalized by `normalizeCertificateUri`. */
function extractSanUris(alternativeNames: string | undefined): string[] {
  // Node.js quotes names that contain separators. Such a name could embed a raftkv URI, and ours are never quoted.
  if (alternativeNames === undefined || alternativeNames.includes('"')) return [];
  const names = alternativeNames.split(', ');
  return names.flatMap((name) => (name.startsWith('URI:') ? [normalizeCertificateUri(name.slice('URI:'.length))] : []));
}

/** Normalizes a URI so that its host and path forms compare equal. Older versions always use the host form. */
function normalizeCertificateUri(uri: string): string {
  return uri.replace(/^raftkv:\/\/?/, 'raftkv:');
}

import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { NodeConfig } from '../../config/schema.ts';
import type { FailureBody } from '../../server/admin/responses.ts';

/** Classifies failed requests to a node, and turns the failures of all nodes into the error of a command. */

export type AdminAddress = Pick<NodeConfig, 'id' | 'host' | 'adminPort'>;

/** Why a running server is unusable with this configuration. If no node is reached, this decides the error's code. */
export type Mistake = 'WRONG_CLUSTER' | 'TLS_REFUSED' | 'ACCESS_REFUSED' | 'certificateDenied';

/**
 * `down`: nothing listens at the address. `silent`: there was no valid response, so the request may have taken effect.
 * `rejected`: the node responded with an error other than a denial.
 */
type FailureKind = Mistake | 'down' | 'silent' | 'rejected';

/** Whether a node has denied access, because of the login or the certificate. Both have the code ACCESS_REFUSED. */
export function isDenied(kind: FailureKind | undefined): kind is 'ACCESS_REFUSED' | 'certificateDenied' {
  return kind === 'ACCESS_REFUSED' || kind === 'certificateDenied';
}

/** Unlike other denials, this one may be due to the node's old `authFile`. */
export function isLoginRefusal({ kind, status }: NodeFailure): boolean {
  return kind === 'ACCESS_REFUSED' && status === 401;
}

export const NOT_A_NODE = 'the server is not a raftkv node';
export const TOO_OLD = 'the node is too old for this command';
export const UPGRADE_REMEDY =
  'Upgrade the cluster (docs/guides/upgrading.md), or use the raftkv command of its release.';
export const CERTIFICATE_REMEDY =
  'Set tls.clientCert and tls.clientKey to a valid operator certificate from a CA that the nodes trust (docs/guides/security.md).';
/** The `cause` of a connection error if the handshake failed. Another node may still accept it. */
export const TLS_REFUSED = 'TLS_REFUSED';

/** The message is a short clause, such as "connection refused". */
export class NodeFailure extends Error {
  readonly kind: FailureKind;
  /** The HTTP status, or 0 without a response. */
  readonly status: number;
  readonly body: FailureBody | null;

  constructor(kind: FailureKind, message: string, status = 0, body: FailureBody | null = null) {
    super(message);
    this.kind = kind;
    this.status = status;
    this.body = body;
  }
}

export interface FailedNode {
  readonly node: AdminAddress;
  readonly failure: NodeFailure;
}

/** Classifies the error of a request that had the timeout `msMax`. */
export function failureOf(error: unknown, msMax: number): NodeFailure {
  if (error instanceof NodeFailure) return error;
  if (error instanceof SyntaxError) return new NodeFailure('silent', NOT_A_NODE);
  if (!(error instanceof Error)) return new NodeFailure('silent', String(error));
  const code = 'code' in error ? error.code : undefined;
  if (code === 'ECONNREFUSED') return new NodeFailure('down', 'connection refused');
  if (code === 'ECONNRESET') return new NodeFailure('silent', 'connection lost');
  const hasTimedOut = error.name === 'AbortError' || error.name === 'TimeoutError';
  return new NodeFailure('silent', hasTimedOut ? `no response within ${msMax} ms` : error.message);
}

/** For the errors of a client port. */
export function mistakeOf(error: Error): typeof TLS_REFUSED | undefined {
  return error.cause === TLS_REFUSED ? TLS_REFUSED : undefined;
}

/** The response of a node that was reached explains more than another node's mistake. */
export function findMistake(failed: readonly FailedNode[]): Mistake | undefined {
  const kinds = failed.map(({ failure }) => failure.kind);
  if (kinds.includes('certificateDenied')) return 'certificateDenied';
  if (kinds.includes('ACCESS_REFUSED')) return 'ACCESS_REFUSED';
  if (kinds.includes('rejected')) return undefined;
  return kinds.find((kind) => kind === 'WRONG_CLUSTER' || kind === 'TLS_REFUSED');
}

/** Formats one line of a list of nodes whose requests failed. */
export function formatNodeFailure({ id, host, adminPort }: AdminAddress, reason: string): string {
  return `  node ${id} (${hostAndPort(host, adminPort)}): ${reason}`;
}

export function formatFailures(failed: readonly FailedNode[]): string {
  return failed.map(({ node, failure }) => formatNodeFailure(node, failure.message)).join('\n');
}

/** What went wrong, and the remedy. */
type Explanation = readonly [summary: string, remedy: string];

export const WRONG_CLUSTER_REMEDY =
  'Stop the other cluster and start this one, or give them different ports. To use the other one, pass its --config.';

const MISTAKES: Readonly<Record<Mistake, Explanation>> = {
  WRONG_CLUSTER: ['another cluster is using the ports', WRONG_CLUSTER_REMEDY],
  TLS_REFUSED: [
    'no node completed the TLS handshake',
    'Use the tls settings and certificates of the running cluster. If you have just changed tls in the configuration, restart the nodes (docs/guides/security.md).',
  ],
  ACCESS_REFUSED: [
    'the admin port denied access',
    'The CLI logs in as the first user in authFile. Check its password, and its grants with `raftkv permissions check`.',
  ],
  certificateDenied: ['the admin port denied access', CERTIFICATE_REMEDY],
};
const OUTAGE: Explanation = [
  'no node can be reached',
  'Start the nodes, or use --config to select the configuration of the running cluster.',
];

/** @param reasons one line per node */
export function unreachableError(reasons: string, mistake?: Mistake, outage = OUTAGE): RaftkvError {
  const [summary, remedy] = mistake ? MISTAKES[mistake] : outage;
  const code = isDenied(mistake) ? 'ACCESS_REFUSED' : mistake;
  return new RaftkvError(code ?? 'PEER_UNREACHABLE', `${summary}:\n${reasons}`, remedy);
}

/** @param outage applies if the failures show no mistake */
export function allFailedError(failed: readonly FailedNode[], outage?: Explanation): RaftkvError {
  return unreachableError(formatFailures(failed), findMistake(failed), outage);
}

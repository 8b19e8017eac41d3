import { RaftkvError } from '../../../base/errors.ts';
import type { Config } from '../../../config/schema.ts';
import {
  type AdminAddress,
  explainFailure,
  fetchClusterMismatch,
  isBody,
  isDenial,
  isFailureBody,
  type Mistake,
  mistakeOf,
  NOT_A_NODE,
  type OperatorAccess,
  requestAdminJson,
  unreachableError,
} from '../../admin/admin-client.ts';
import { discoverMembers, isSameAddress } from '../../admin/members.ts';
import { findMistake } from '../../admin/node-status.ts';
import { selectNodes } from '../../terminal/options.ts';

/** Sends one admin request to every node, and tolerates nodes that are down or too old to know it. */

/** Includes the second that `/clients` samples for. A frozen node delays the command by this much. */
const RESPONSE_MS_MAX = 4_000;

interface Scope {
  readonly config: Config;
  readonly access: OperatorAccess;
  /** Undefined for all nodes. */
  readonly node: number | undefined;
}

export interface MissingNode {
  readonly node: number;
  readonly reason: string;
}

export interface Responses<Body> {
  readonly cluster: string;
  readonly bodies: readonly Body[];
  readonly missing: readonly MissingNode[];
}

type Outcome<Body> =
  | { readonly body: Body }
  | (MissingNode & { readonly isDenied: boolean; readonly mistake?: Mistake | undefined });

/**
 * @param field a field that every valid response has
 * @throws RaftkvError ACCESS_REFUSED or PEER_UNREACHABLE if no node responds; UsageError for an unknown node
 */
export async function queryNodes<Body extends { readonly nodeId: number }>(
  scope: Scope,
  path: string,
  field: keyof Body & string,
): Promise<Responses<Body>> {
  const outcomes = await queryMembers(scope, (node) => queryNode<Body>(scope.access, node, path, field));
  const bodies = outcomes.flatMap((outcome) => ('body' in outcome ? [outcome.body] : []));
  const failures = outcomes.flatMap((outcome) => ('body' in outcome ? [] : [outcome]));
  if (bodies.length > 0) {
    return { cluster: scope.config.cluster, bodies, missing: failures.map(({ node, reason }) => ({ node, reason })) };
  }
  const reasons = failures.map(({ node, reason }) => `\n  node ${node}: ${reason}`).join('');
  const mistake = findMistake(failures);
  if (mistake) throw unreachableError(reasons.slice(1), mistake);
  if (failures.some(({ isDenied }) => isDenied)) {
    throw new RaftkvError(
      'ACCESS_REFUSED',
      `access to the slow log was denied:${reasons}`,
      'Set RAFTKV_AUTH_FILE to the login of a user with monitor access and read access to all keys, or with full admin access.',
    );
  }
  throw new RaftkvError(
    'PEER_UNREACHABLE',
    `no node could complete the request:${reasons}`,
    'Run `raftkv status` to see which nodes are up, and their versions.',
  );
}

/** Queries the configured addresses during discovery, so that the timeouts of a frozen node do not add up. */
async function queryMembers<Body>(
  { config, access, node: id }: Scope,
  query: (node: AdminAddress) => Promise<Outcome<Body>>,
): Promise<Outcome<Body>[]> {
  const started = selectNodes(config, id).map((node) => ({ node, outcome: query(node) }));
  const selected = id === undefined ? undefined : await started[0]?.outcome;
  if (selected !== undefined && 'body' in selected) return [selected];
  const members = (await discoverMembers(config, access)).filter(({ node }) => id === undefined || node.id === id);
  return Promise.all(
    members.map(({ node }) => started.find((each) => isSameAddress(each.node, node))?.outcome ?? query(node)),
  );
}

async function queryNode<Body extends { readonly nodeId: number }>(
  access: OperatorAccess,
  node: AdminAddress,
  path: string,
  field: keyof Body & string,
): Promise<Outcome<Body>> {
  const failed = (reason: string, isDenied = false) => ({ node: node.id, reason, isDenied });
  try {
    const mismatch = await fetchClusterMismatch(access, node, AbortSignal.timeout(RESPONSE_MS_MAX));
    if (mismatch !== null) return { ...failed(mismatch), mistake: 'WRONG_CLUSTER' };
    const { status, body } = await requestAdminJson(access, node, { path, msMax: RESPONSE_MS_MAX });
    if (status === 404 && isFailureBody(body)) return failed('this command needs raftkv 0.3.0 or later on the node');
    if (isFailureBody(body)) return failed(body.error, isDenial(status));
    if (!isBody<Body>(body, 'nodeId', field)) return failed(NOT_A_NODE);
    return body.nodeId === node.id ? { body } : failed(`the server is node ${body.nodeId}`);
  } catch (error) {
    return { ...failed(explainFailure(error, RESPONSE_MS_MAX)), mistake: mistakeOf(error) };
  }
}

import type { Config } from '../../config/schema.ts';
import type { RespondingNode } from '../../server/admin/responses.ts';
import { describeServer, type OperatorAccess, readBody, requestChecked } from './admin-client.ts';
import { discoverMembers, findUnlocated, isSameAddress, type MissingNode, selectNodes } from './members.ts';
import { type AdminAddress, allFailedError, type FailedNode, failureOf } from './node-failure.ts';

/** Sends one admin request to every member, and tolerates nodes that are down. */

/** Includes the second that `/clients` samples for. A frozen node delays the command by this much. */
const RESPONSE_MS_MAX = 4_000;

interface Scope {
  readonly config: Config;
  readonly access: OperatorAccess;
  /** Undefined for all nodes. */
  readonly node: number | undefined;
}

interface Query<Body> {
  readonly path: string;
  /** A field that every valid response has. */
  readonly field: keyof Body & string;
}

export interface Responses<Body> {
  readonly cluster: string;
  readonly bodies: readonly Body[];
  readonly missing: readonly MissingNode[];
}

type Outcome<Body> = { readonly body: Body } | FailedNode;

/** @throws RaftkvError see `allFailedError`, if no node responds; UsageError for an unknown node */
export async function queryNodes<Body extends RespondingNode>(
  scope: Scope,
  query: Query<Body>,
): Promise<Responses<Body>> {
  const { outcomes, unlocated } = await queryMembers(scope, (node) => queryNode(scope.access, node, query));
  const bodies = outcomes.flatMap((outcome) => ('body' in outcome ? [outcome.body] : []));
  const failed = outcomes.filter((outcome) => 'failure' in outcome);
  const remedy = 'Run `raftkv status` to see which nodes are up, and their versions.';
  if (bodies.length === 0) throw allFailedError(failed, ['no node could complete the request', remedy]);
  const missing = failed.map(({ node, failure }) => ({ node: node.id, reason: failure.message }));
  return { cluster: scope.config.cluster, bodies, missing: [...missing, ...unlocated] };
}

/** Queries the configured addresses during discovery, so that the timeouts of a frozen node do not add up. */
async function queryMembers<Body>(
  { config, access, node: id }: Scope,
  query: (node: AdminAddress) => Promise<Outcome<Body>>,
): Promise<{ readonly outcomes: Outcome<Body>[]; readonly unlocated: MissingNode[] }> {
  const started = (await selectNodes(config, id)).map((node) => ({ node, outcome: query(node) }));
  const selected = id === undefined ? undefined : await started[0]?.outcome;
  if (selected !== undefined && 'body' in selected) return { outcomes: [selected], unlocated: [] };
  const reports = await discoverMembers(config, access);
  const outcomes = reports
    .filter(({ node }) => id === undefined || node.id === id)
    .map(({ node }) => started.find((each) => isSameAddress(each.node, node))?.outcome ?? query(node));
  return { outcomes: await Promise.all(outcomes), unlocated: id === undefined ? findUnlocated(reports) : [] };
}

async function queryNode<Body extends RespondingNode>(
  access: OperatorAccess,
  node: AdminAddress,
  { path, field }: Query<Body>,
): Promise<Outcome<Body>> {
  try {
    const response = await requestChecked(access, node, { path, msMax: RESPONSE_MS_MAX });
    const body = await readBody<Body>(response, 'nodeId', field);
    if (body.nodeId !== node.id) throw new Error(describeServer(body));
    return { body };
  } catch (error) {
    return { node, failure: failureOf(error, RESPONSE_MS_MAX) };
  }
}

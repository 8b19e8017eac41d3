import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { findNode } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { MemberChange } from '../../raft/state/types.ts';
import type { CheckBody, KnownLeader, MembersBody, NotLeaderBody, UpgradeBody } from '../../server/admin/members.ts';
import {
  type AdminRequest,
  describeServer,
  isBody,
  type OperatorAccess,
  readBody,
  requestChecked,
} from './admin-client.ts';
import { whileResponsive } from './liveness.ts';
import {
  type AdminAddress,
  allFailedError,
  type FailedNode,
  failureOf,
  findMistake,
  formatFailures,
  isDenied,
  isLoginRefusal,
  NodeFailure,
} from './node-failure.ts';
import { isFinalOnAdminPorts } from './refused-login.ts';

/**
 * The members client reads and changes the membership through the leader, which it finds by trying each node:
 *
 *   node 1: connection refused ─▶ node 2: "node 3 is the leader" ─▶ node 3: OK     (if all fail, wait and retry)
 *
 * The leader's address comes from the operator's configuration, or from the redirect if the configuration does not list
 * that node. Only the configuration decides whether TLS is used. With TLS, a change is sent only to a server that
 * presents the named node's certificate for this cluster. Without TLS, servers are not authenticated, and every raftkv
 * node that is tried receives the password.
 */

const MEMBER_LIST_TIMEOUT_MS = 5_000;
/** Added to the cluster's own request timeout when waiting for the response to a membership change. */
const MEMBER_CHANGE_TIMEOUT_MARGIN_MS = 2_000;
/** Timeout for a consistency check. Longer than the leader waits for the digests of the largest possible store. */
const STATE_CHECK_TIMEOUT_MS = 3_600_000;
/** Nodes tried in one pass, including redirect targets. Larger than the maximum cluster size. */
const NODES_TRIED_MAX = 32;
/** How long a command keeps retrying while no leader is known. Long enough for several elections. */
export const LEADER_WAIT_MS = 10_000;
const RETRY_DELAY_MS = 250;

export type MembersClient = ReturnType<typeof createMembersClient>;

/** `refused`: a node rejected the request, and so would the others. `unavailable`: a retry may succeed. */
type RequestAttemptResult =
  | { readonly kind: 'answered'; readonly body: unknown }
  | { readonly kind: 'refused' | 'unavailable' | 'down'; readonly error: RaftkvError };

interface JsonRequest extends Omit<AdminRequest, 'signal'> {
  /** The error code to use if the node rejects the request. Defaults to MEMBER_CHANGE_REFUSED. */
  readonly rejectionCode?: ErrorCode;
}

/**
 * Creates a client for the admin requests that only the leader handles.
 * @param nodes tried in this order until the leader responds
 * @param retryWindowMs how long to keep retrying while no node can handle the request
 */
export function createMembersClient(
  access: OperatorAccess,
  config: Pick<Config, 'requestTimeoutMs' | 'nodes'>,
  nodes: readonly AdminAddress[] = config.nodes,
  retryWindowMs = LEADER_WAIT_MS,
) {
  /** The node that responded most recently is tried first. */
  let order = [...nodes];

  /** Candidate addresses of the leader. The operator's comes first: it may be newer, or the only one routable here. */
  const addressesOf = ({ id, address, loggedAddress }: KnownLeader): AdminAddress[] =>
    [findNode(config, id), address, loggedAddress].flatMap((known) => (known ? [{ ...known, id }] : []));

  /** Whether a node may have applied the current change without its response arriving. */
  let isOutcomeUnknown = false;

  /** Tries every node and every redirect target once, so two nodes that redirect to each other cannot cause a loop. */
  const tryAllNodes = async (adminRequest: JsonRequest): Promise<RequestAttemptResult> => {
    const failed: FailedNode[] = [];
    const tried = new Set<string>();
    const queue = [...order];
    for (let node = queue.shift(); node !== undefined && tried.size < NODES_TRIED_MAX; node = queue.shift()) {
      const nodeKey = `${node.id} ${node.host} ${node.adminPort}`;
      if (tried.has(nodeKey)) continue;
      tried.add(nodeKey);
      const attempt = await tryNode(access, node, nodes, adminRequest);
      if (!(attempt instanceof NodeFailure)) {
        const responder = node;
        order = [responder, ...nodes.filter(({ id }) => id !== responder.id)];
        return attempt;
      }
      failed.push({ node, failure: attempt });
      const leader = redirectOf(attempt);
      if (leader !== null) queue.unshift(...addressesOf(leader));
      else if (attempt.kind === 'rejected' || attempt.kind === 'silent') isOutcomeUnknown = true;
    }
    return explainNoLeader(failed);
  };

  const tryWithRetries = async (adminRequest: JsonRequest): Promise<RequestAttemptResult> => {
    let attempt = await tryAllNodes(adminRequest);
    // The window starts only now, because the leader may have failed late in a long request.
    const untilMs = performance.now() + retryWindowMs;
    while (attempt.kind === 'unavailable' && performance.now() < untilMs) {
      await pause(RETRY_DELAY_MS);
      attempt = await tryAllNodes(adminRequest);
    }
    return attempt;
  };

  const requestBody = async <Body extends object>(
    adminRequest: JsonRequest,
    ...fields: (keyof Body & string)[]
  ): Promise<Body> => {
    const body = bodyOrThrow(await tryWithRetries(adminRequest));
    if (isBody<Body>(body, ...fields)) return body;
    throw new RaftkvError('PEER_UNREACHABLE', 'the server at the admin port is not a raftkv node');
  };

  const changeMsMax = config.requestTimeoutMs + MEMBER_CHANGE_TIMEOUT_MARGIN_MS;
  const view = () =>
    requestBody<MembersBody>({ path: '/members', msMax: MEMBER_LIST_TIMEOUT_MS }, 'members', 'lastIndex');
  /** A new leader first completes the change that it has inherited. */
  const viewWhenSettled = async (): Promise<MembersBody> => {
    for (const untilMs = performance.now() + retryWindowMs; ; await pause(RETRY_DELAY_MS)) {
      const members = await view();
      if (!members.changing || performance.now() >= untilMs) return members;
    }
  };
  return {
    /** Fetches the leader's view of the members. @throws RaftkvError QUORUM_LOST, PEER_UNREACHABLE, ACCESS_REFUSED */
    view,
    /** Resolves once the change is committed. @throws RaftkvError MEMBER_CHANGE_REFUSED, or any error of `view` */
    async change(change: MemberChange): Promise<void> {
      isOutcomeUnknown = false;
      const adminRequest = { path: '/members', post: JSON.stringify(change), msMax: changeMsMax };
      const attempt = await tryWithRetries(adminRequest);
      // The retry may have been rejected only because an earlier attempt succeeded and its response was lost.
      if (attempt.kind === 'refused' && isOutcomeUnknown && isChangeApplied(await viewWhenSettled(), change)) return;
      bodyOrThrow(attempt);
    },
    /** Has the leader compare the state digests of all replicas. @throws RaftkvError see `view` */
    check: () => requestBody<CheckBody>({ path: '/check', post: '', msMax: STATE_CHECK_TIMEOUT_MS }, 'nodes', 'digest'),
    /** Raises the cluster level (its feature version). @throws RaftkvError UPGRADE_REFUSED, or any error of `view` */
    finishUpgrade: () =>
      requestBody<UpgradeBody>(
        { path: '/upgrade', post: '', msMax: changeMsMax, rejectionCode: 'UPGRADE_REFUSED' },
        'level',
        'previousLevel',
      ),
  };
}

/** Whether the membership already reflects `change`, either completed or in progress. */
export function isChangeApplied({ members }: Pick<MembersBody, 'members'>, change: MemberChange): boolean {
  const member = members.find(({ id }) => id === change.id);
  if (change.op === 'remove') return member === undefined;
  if (member === undefined) return false;
  if (change.op === 'promote') return member.role === 'voter';
  if (!isDeepStrictEqual(member.address, change.address)) return false;
  if (change.op === 'update') return true;
  const isReplacedStillMember = change.replaces !== 0 && members.some(({ id }) => id === change.replaces);
  if (member.role === 'voter') return change.joins && !isReplacedStillMember;
  return member.joins === change.joins && member.replaces === change.replaces;
}

/** Returns a failure if another node may do better. */
async function tryNode(
  access: OperatorAccess,
  node: AdminAddress,
  nodes: readonly AdminAddress[],
  adminRequest: JsonRequest,
): Promise<RequestAttemptResult | NodeFailure> {
  const request = new AbortController();
  const abort = () => request.abort();
  AbortSignal.timeout(adminRequest.msMax).addEventListener('abort', abort);
  const { signal } = request;
  const responding = requestChecked(access, node, { ...adminRequest, signal }, { msMax: MEMBER_LIST_TIMEOUT_MS });
  const result = await whileResponsive(access, node, abort, responding)
    .then(async (response) => ({ kind: 'answered', body: await readBody(response) }) as const)
    .catch((error) => failureOf(error, adminRequest.msMax));
  // The server may have been replaced since it was checked.
  if (isBody<MembersBody>(result.body, 'cluster', 'nodeId') && result.body.cluster !== access.cluster)
    return new NodeFailure('WRONG_CLUSTER', describeServer(result.body));
  if (result.kind === 'answered') return result;
  const { kind, status, body } = result;
  if (body === null || status === 503 || redirectOf(result) !== null) return result;
  if (isLoginRefusal(result) && !(await isFinalOnAdminPorts(access, node, nodes))) return result;
  const code = isDenied(kind) ? 'ACCESS_REFUSED' : (adminRequest.rejectionCode ?? 'MEMBER_CHANGE_REFUSED');
  return { kind: 'refused', error: new RaftkvError(code, body.error, body.remedy) };
}

function redirectOf({ body }: NodeFailure): KnownLeader | null {
  return isBody<NotLeaderBody>(body, 'leader') ? body.leader : null;
}

/** No refused login among the failures is final, so it matters only if it is the leader's. */
function explainNoLeader(failed: readonly FailedNode[]): RequestAttemptResult {
  const refusals = failed.filter(({ failure }) => isLoginRefusal(failure));
  const leader = refusals.find(({ node }) => failed.some(({ failure }) => redirectOf(failure)?.id === node.id))?.node;
  if (leader !== undefined) {
    const what = `only the leader can handle the request, and it refuses a login that other nodes accept:\n${formatFailures(failed)}`;
    const remedy = `Copy the current authFile to node ${leader.id}, and send it SIGHUP.`;
    return { kind: 'down', error: new RaftkvError('ACCESS_REFUSED', what, remedy) };
  }
  const mistake = findMistake(failed.filter((each) => !refusals.includes(each)));
  if (mistake || failed.every(({ failure }) => failure.kind === 'down'))
    return { kind: 'down', error: allFailedError(failed) };
  const what = `the cluster did not respond:\n${formatFailures(failed)}`;
  const remedy = 'A majority of the voters must be up. Run `raftkv status` to see which nodes are.';
  return { kind: 'unavailable', error: new RaftkvError('QUORUM_LOST', what, remedy) };
}

function bodyOrThrow(attempt: RequestAttemptResult): unknown {
  if (attempt.kind === 'answered') return attempt.body;
  throw attempt.error;
}

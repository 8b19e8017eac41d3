import type { IncomingMessage } from 'node:http';
import * as z from 'zod/mini';
import { hostAndPort, isHost, isWildcard } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { NODE_ID_MAX } from '../../base/node-names.ts';
import type { MemberChange } from '../../raft/state/types.ts';
import { NotLeaderError, RejectedError, type RejectionReason } from '../../replica/admin/leader-requests.ts';
import type { CheckOutcome, MembersView, Replica } from '../../replica/replica.ts';
import {
  type AdminResponse,
  errorResponse,
  type FailureBody,
  type RespondingNode,
  readBody,
  responseFromError,
} from './responses.ts';

/**
 * The admin routes that only the leader serves:
 *
 *   GET  /members  lists the members as the leader sees them
 *   POST /members  makes one membership change, given as JSON; responds with 200 once it is committed
 *   POST /check    returns each replica's state digest as of a new log entry, once all connected nodes have reported
 *                  theirs or after a timeout that grows with the size of the store
 *   POST /upgrade  raises the cluster level to the highest that all members support (docs/internals/formats.md)
 *
 * A request that the cluster rejects gets 409, or 503 if a retry may succeed shortly. A node that is not the leader
 * responds with 307 and the leader's address, or with 503 if it knows of no leader.
 *
 * A membership change must be sent as `application/json`, which forces browsers to make a CORS preflight request.
 */

export type LeaderReplica = Pick<Replica, 'members' | 'changeMembers' | 'status' | 'check' | 'raiseLevel'>;

export interface MembersBody extends MembersView, RespondingNode {}

export interface CheckBody extends CheckOutcome, RespondingNode {}

export interface UpgradeBody extends RespondingNode {
  /** The cluster level before the request. Equal to `level` if the cluster was already up to date. */
  readonly previousLevel: number;
  readonly level: number;
}

interface AdminAddress {
  readonly host: string;
  readonly adminPort: number;
}

/** The response body from a node that is not the leader. Its `code` is NOT_LEADER. */
export interface NotLeaderBody extends FailureBody, RespondingNode {
  /** Null if no leader is known. */
  readonly leader: KnownLeader | null;
}

export interface KnownLeader {
  readonly id: number;
  /**
   * The leader's admin address from the responding node's configuration file, or else from the Raft log; null if
   * neither has it.
   */
  readonly address: AdminAddress | null;
  /**
   * The address in the Raft log, if it differs from `address`. The leader may have moved since the configuration file
   * was written.
   */
  readonly loggedAddress?: AdminAddress;
}

/** What a node needs to identify itself in responses and to redirect requests to the leader. */
export interface LeaderContext extends RespondingNode {
  /** The nodes of the configuration file, whose addresses take precedence over those in the log. */
  readonly listedNodes: readonly (AdminAddress & { readonly id: number })[];
  /** The URL scheme of this node's admin port. All nodes use the same scheme. */
  readonly scheme: 'http' | 'https';
}

/** Limit on the request body, far larger than any valid membership change. */
const MEMBER_CHANGE_BODY_BYTES_MAX = 4 * 1024;
const PORT_MAX = 65_535;

function integerInRange(min: number, max: number) {
  const error = `must be an integer from ${min} to ${max}`;
  return z.int({ error }).check(z.minimum(min, { error }), z.maximum(max, { error }));
}

const id = integerInRange(1, NODE_ID_MAX);
const portSchema = integerInRange(1, PORT_MAX);
const address = z
  .strictObject(
    {
      host: z.string('must be a string').check(
        z.refine(isHost, 'must be a host name or an IP address'),
        z.refine(
          (host) => !isWildcard(host),
          'must not be a wildcard address, because other nodes cannot connect to it',
        ),
      ),
      clientPort: portSchema,
      peerPort: portSchema,
      adminPort: portSchema,
    },
    'must be an object with host, clientPort, peerPort and adminPort',
  )
  .check(
    z.refine(
      ({ clientPort, peerPort, adminPort }) => new Set([clientPort, peerPort, adminPort]).size === 3,
      'the three ports of a node must differ',
    ),
  );
const UNKNOWN_FIELD = 'has an unknown field';
const changeSchema = z.discriminatedUnion(
  'op',
  [
    z.strictObject(
      {
        op: z.literal('add'),
        id,
        address,
        joins: z._default(z.boolean('must be true or false'), true),
        replaces: z._default(integerInRange(0, NODE_ID_MAX), 0),
      },
      UNKNOWN_FIELD,
    ),
    z.strictObject({ op: z.literal('remove'), id }, UNKNOWN_FIELD),
    z.strictObject({ op: z.literal('promote'), id }, UNKNOWN_FIELD),
    z.strictObject({ op: z.literal('update'), id, address }, UNKNOWN_FIELD),
  ],
  'must be add, remove, promote or update',
);

/**
 * Runs a leader-only action and converts its result or error to a response, which is a redirect if this node is not the
 * leader.
 */
export async function leaderResponse(
  replica: LeaderReplica,
  context: LeaderContext,
  path: string,
  action: () => object | Promise<object>,
): Promise<AdminResponse> {
  const { cluster, nodeId } = context;
  try {
    return { status: 200, body: { cluster, nodeId, ...(await action()) } };
  } catch (error) {
    if (error instanceof NotLeaderError) return redirectToLeader(error, replica, context, path);
    if (!(error instanceof RaftkvError)) return responseFromError(500, error);
    return error instanceof RejectedError && TRANSIENT_REJECTIONS.has(error.refusal)
      ? responseFromError(503, appendHealthProblem(error, replica))
      : responseFromError(409, error);
  }
}

/** Rejections for which a retry after a short wait may succeed. */
const TRANSIENT_REJECTIONS: ReadonlySet<RejectionReason> = new Set([
  'NOT_LEADER',
  'LEADER_NOT_READY',
  'TIMEOUT',
  'BUSY',
  'STOPPING',
]);

export async function raiseClusterLevel(replica: LeaderReplica): Promise<Omit<UpgradeBody, keyof RespondingNode>> {
  const previousLevel = replica.status().level;
  await replica.raiseLevel();
  return { previousLevel, level: replica.status().level };
}

/** Redirects with 307, which preserves the method and body, so that any HTTP client can resend a POST to the leader. */
function redirectToLeader(
  error: NotLeaderError,
  replica: LeaderReplica,
  context: LeaderContext,
  path: string,
): AdminResponse {
  const { cluster, nodeId, listedNodes, scheme } = context;
  const { leader } = error;
  const known = leader && (listedNodes.find(({ id }) => id === leader.id) ?? leader.address);
  const address = known && { host: known.host, adminPort: known.adminPort };
  const { message, code, remedy } = appendHealthProblem(error, replica);
  const logged = leader?.address && { host: leader.address.host, adminPort: leader.address.adminPort };
  const loggedAddressDiffers = logged && (logged.host !== address?.host || logged.adminPort !== address.adminPort);
  const body: NotLeaderBody = {
    error: message,
    code,
    remedy,
    cluster,
    nodeId,
    leader: leader && { id: leader.id, address, ...(loggedAddressDiffers && { loggedAddress: logged }) },
  };
  if (address === null) return { status: 503, body };
  const authority = hostAndPort(address.host, address.adminPort);
  return { status: 307, body, headers: { location: `${scheme}://${authority}${path}` } };
}

/**
 * Appends the replica's health problem, if any, to the error message, because "no leader" alone rarely explains the
 * cause.
 */
function appendHealthProblem(error: RaftkvError, replica: LeaderReplica): RaftkvError {
  const { healthProblem } = replica.status();
  if (healthProblem === '') return error;
  return new RaftkvError(error.code, `${error.message}: ${healthProblem}`, error.remedy, error);
}

/** Parses the membership change in the request body. Returns an error response if the request is invalid. */
export async function readMemberChange(request: IncomingMessage): Promise<MemberChange | AdminResponse> {
  const { 'content-type': contentType = '' } = request.headers;
  if (!/^application\/json\s*(;|$)/i.test(contentType)) {
    return errorResponse(415, 'the content type must be application/json', 'Send content-type: application/json.');
  }
  const text = await readBody(request, MEMBER_CHANGE_BODY_BYTES_MAX);
  if (text === null) return errorResponse(413, `the body is larger than ${MEMBER_CHANGE_BODY_BYTES_MAX} bytes`);
  let raw: unknown;
  try {
    raw = JSON.parse(text);
  } catch {
    return errorResponse(400, 'the body is not valid JSON');
  }
  const parsed = changeSchema.safeParse(raw);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map(({ path, message }) => `${path.join('.') || 'the change'}: ${message}`);
  return errorResponse(400, `the body is not a valid member change: ${problems.join('; ')}`);
}

import type { IncomingMessage } from 'node:http';
import * as z from 'zod/mini';
import { hostAndPort, isHost, isWildcard } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { NODE_ID_MAX } from '../../base/node-names.ts';
import type { MemberChange } from '../../raft/state/types.ts';
import { NotLeaderError, type Refusal, RefusedError } from '../../replica/operators/leader-requests.ts';
import type { CheckOutcome, MembersView, Replica } from '../../replica/replica.ts';
import { type AdminResponse, errorResponse, type FailureBody, readBody, responseFromError } from './answers.ts';

/**
 * What only the leader answers:
 *
 *   GET  /members  the members as the leader sees them
 *   POST /members  one change, as JSON: 200 once it is committed
 *   POST /check    the digests of all replicas as of a new entry, once all linked nodes have told theirs, or after a
 *                  time that grows with the store
 *   POST /upgrade  200 once the level of the cluster is what all members know (docs/versions.md)
 *
 * What the cluster refuses is answered with 409, or with 503 if the same may succeed in a moment. A node that does not
 * lead answers with 307 and the leader's address, or with 503 if it knows no leader.
 *
 * A change is taken only as `application/json`, for which a browser would have to ask permission first.
 */

export type LeaderReplica = Pick<Replica, 'members' | 'changeMembers' | 'status' | 'check' | 'raiseLevel'>;

/** A part of all these answers. */
interface Responder {
  readonly cluster: string;
  /** The node that answered. */
  readonly nodeId: number;
}

export interface MembersBody extends MembersView, Responder {}

export interface CheckBody extends CheckOutcome, Responder {}

export interface UpgradeBody extends Responder {
  /** Equal to `level` if there was nothing to raise. */
  readonly previousLevel: number;
  readonly level: number;
}

interface AdminAddress {
  readonly host: string;
  readonly adminPort: number;
}

/** The answer of a node that does not lead, with `code` NOT_LEADER. */
export interface NotLeaderBody extends FailureBody, Responder {
  /** Null if no leader is known. */
  readonly leader: KnownLeader | null;
}

export interface KnownLeader {
  readonly id: number;
  /** From the configuration file of the answering node, or else from the log; null if neither has it. */
  readonly address: AdminAddress | null;
  /** The address in the log, if the file has another one: the leader may have moved since the file was written. */
  readonly loggedAddress?: AdminAddress;
}

/** The identity of a node in its answers, and the addresses that it knows of the others. */
export interface LeaderContext extends Responder {
  /** The nodes of the configuration file, whose addresses take precedence over those in the log. */
  readonly listedNodes: readonly (AdminAddress & { readonly id: number })[];
  /** The scheme of this node's admin port; the other nodes have the same. */
  readonly scheme: 'http' | 'https';
}

/** Far above any change. */
const CHANGE_BYTES_MAX = 4 * 1024;
const PORT_MAX = 65_535;

function integerInRange(min: number, max: number) {
  const error = `must be a whole number from ${min} to ${max}`;
  return z.int({ error }).check(z.minimum(min, { error }), z.maximum(max, { error }));
}

const id = integerInRange(1, NODE_ID_MAX);
const port = integerInRange(1, PORT_MAX);
const address = z
  .strictObject(
    {
      host: z.string('must be a text').check(
        z.refine(isHost, 'must be a host name or an IP address'),
        z.refine((host) => !isWildcard(host), 'this is no address at which others can reach a node'),
      ),
      clientPort: port,
      peerPort: port,
      adminPort: port,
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

/** Answers with what `act` returns, if this node leads. */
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
    return error instanceof RefusedError && TRANSIENT_REJECTIONS.has(error.refusal)
      ? responseFromError(503, withHealthProblem(error, replica))
      : responseFromError(409, error);
  }
}

/** Refusals that a short wait resolves. */
const TRANSIENT_REJECTIONS: ReadonlySet<Refusal> = new Set([
  'NOT_LEADER',
  'LEADER_NOT_READY',
  'TIMEOUT',
  'BUSY',
  'STOPPING',
]);

export async function raiseLevel(replica: LeaderReplica): Promise<Omit<UpgradeBody, keyof Responder>> {
  const previousLevel = replica.status().level;
  await replica.raiseLevel();
  return { previousLevel, level: replica.status().level };
}

/** 307 keeps the method and the body, so that any HTTP client can follow it with a change. */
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
  const { message, code, remedy } = withHealthProblem(error, replica);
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

/** Adds the health problem to an error, because "no leader" alone seldom explains it. */
function withHealthProblem(error: RaftkvError, replica: LeaderReplica): RaftkvError {
  const { healthProblem } = replica.status();
  if (healthProblem === '') return error;
  return new RaftkvError(error.code, `${error.message}: ${healthProblem}`, error.remedy, error);
}

/** Returns the change that a request asks for, or the answer that refuses it. */
export async function readMemberChange(request: IncomingMessage): Promise<MemberChange | AdminResponse> {
  const { 'content-type': contentType = '' } = request.headers;
  if (!/^application\/json\s*(;|$)/i.test(contentType)) {
    return errorResponse(415, 'the content type must be application/json', 'Send content-type: application/json.');
  }
  const text = await readBody(request, CHANGE_BYTES_MAX);
  if (text === null) return errorResponse(413, `the body is larger than ${CHANGE_BYTES_MAX} bytes`);
  let raw: unknown;
  try {
    raw = JSON.parse(text);
  } catch {
    return errorResponse(400, 'the body is not JSON');
  }
  const parsed = changeSchema.safeParse(raw);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map(({ path, message }) => `${path.join('.') || 'the change'}: ${message}`);
  return errorResponse(400, `the body is not a valid member change: ${problems.join('; ')}`);
}

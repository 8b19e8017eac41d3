import { RaftkvError } from '../../base/errors.ts';
import { NODE_ID_MAX } from '../../base/node-names.ts';
import {
  type ClusterId,
  type Configuration,
  type MemberDetail,
  NO_CLUSTER,
  type NodeAddress,
  type NodeId,
} from './types.ts';

/**
 * Cluster configurations as immutable values: transitions between them (joint consensus, §4.3), and their encoding.
 *
 *   simpleChange: at most one voter changes ────────────────────▶ the next configuration
 *   enterJoint: any change ──▶ old and new together ── leaveJoint ──▶ the next configuration
 */

/** Well above any practical cluster size, but small enough to bound a configuration's size and a leader's fan-out. */
export const MEMBERS_MAX = 64;
/** How many removed node ids are remembered, to notify those nodes if they reconnect. The oldest are dropped first. */
const REMEMBERED_REMOVED_IDS_MAX = 64;
/** The largest configuration that is parsed: many times the size of `MEMBERS_MAX` members with long host names. */
const CONFIGURATION_BYTES_MAX = 256 * 1024;
const HOST_LENGTH_MAX = 255;
/** A cluster id is 32 hex digits. It is empty only in tests, including test cases imported from other projects. */
const CLUSTER_ID_PATTERN = /^([0-9a-f]{32})?$/;
/** A directory id is a random 48-bit number. */
const DIRECTORY_ID_MAX = 2 ** 48 - 1;
/** The placeholder directory id of a new member that has not reported its own yet. */
export const DIRECTORY_UNKNOWN = DIRECTORY_ID_MAX;
/** A sentinel that matches no directory id. */
export const NO_DIRECTORY = -1;
const PORT_MAX = 65_535;
/** A cluster level is a peer protocol version, which has 16 bits. */
const LEVEL_MAX = 65_535;

/** One operation of a membership change, on one member. Steps are applied in order. */
export interface ConfigurationStep {
  readonly op: 'voter' | 'learner' | 'remove';
  readonly id: NodeId;
}

/**
 * Builds a configuration of voters only, as at bootstrap. Members without details get directory id 0 and no address.
 */
export function createVoterConfiguration(
  voters: readonly NodeId[],
  details: readonly MemberDetail[] = [],
  clusterId: ClusterId = NO_CLUSTER,
): Configuration {
  return buildFromDraft(new ConfigurationDraft({ ...EMPTY_CONFIGURATION, clusterId, details, voters }));
}

/** The initial configuration of a joining node, which learns the members from the leader. */
export const EMPTY_CONFIGURATION: Configuration = {
  clusterId: NO_CLUSTER,
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
  details: [],
  removed: [],
};

/** Whether this is a joint configuration, in which decisions need a majority of both the old and the new voters. */
export function isJoint(configuration: Configuration): boolean {
  return configuration.votersOutgoing.length > 0;
}

/** The ids of all members: incoming voters, outgoing voters, then learners. */
export function members(configuration: Configuration): NodeId[] {
  return [...new Set([...configuration.voters, ...configuration.votersOutgoing, ...configuration.learners])];
}

/** Whether `id` is a voter or a learner. */
export function isMember(configuration: Configuration, id: NodeId): boolean {
  return isVoter(configuration, id) || configuration.learners.includes(id);
}

/** Whether `id` is a voter, in either half if the configuration is joint. */
export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.votersOutgoing.includes(id);
}

/** A member's address, directory id and promotion settings; undefined if `id` is not a member. */
export function findMemberDetail(configuration: Configuration, id: NodeId): MemberDetail | undefined {
  return configuration.details.find((detail) => detail.id === id);
}

/** Returns a copy of the configuration with one existing member's details replaced. */
export function withMemberDetail(configuration: Configuration, detail: MemberDetail): Configuration {
  return { ...configuration, details: configuration.details.map((each) => (each.id === detail.id ? detail : each)) };
}

/**
 * Changes at most one voter without joint consensus, which is safe because any old and new majorities overlap (§4.1).
 * raftkv uses this only to add and remove learners; voter changes use `enterJoint`.
 * @throws RaftkvError MEMBER_CHANGE_REFUSED
 */
export function simpleChange(configuration: Configuration, steps: readonly ConfigurationStep[]): Configuration {
  if (isJoint(configuration)) throw changeRejectedError("can't apply simple config change in joint config");
  const draft = new ConfigurationDraft(configuration);
  draft.apply(steps);
  const before = new Set(configuration.voters);
  const added = [...draft.voters].filter((id) => !before.has(id)).length;
  const gone = configuration.voters.filter((id) => !draft.voters.has(id)).length;
  if (added + gone > 1) throw changeRejectedError('more than one voter changed without entering joint config');
  return buildFromDraft(draft);
}

/**
 * Returns the joint configuration for an arbitrary change, in which decisions need a majority of both the old and the
 * new voters (§4.3). If voters 1, 2, 3 became 3, 4, 5 in one step, nodes 1 and 2, unaware of the change, could elect
 * one leader while nodes 4 and 5 elect another.
 * @throws RaftkvError MEMBER_CHANGE_REFUSED
 */
export function enterJoint(configuration: Configuration, steps: readonly ConfigurationStep[]): Configuration {
  if (isJoint(configuration)) throw changeRejectedError('config is already joint');
  if (configuration.voters.length === 0) throw changeRejectedError("can't make a zero-voter config joint");
  const draft = new ConfigurationDraft(configuration);
  for (const id of draft.voters) draft.outgoing.add(id);
  draft.apply(steps);
  return buildFromDraft(draft);
}

/**
 * Returns the new half of a joint configuration. Call only after the joint configuration is committed. Before that, old
 * voters unaware of the change could elect a leader while the new voters commit entries without them.
 * @throws RaftkvError MEMBER_CHANGE_REFUSED
 */
export function leaveJoint(configuration: Configuration): Configuration {
  if (!isJoint(configuration)) throw changeRejectedError("can't leave a non-joint config");
  const draft = new ConfigurationDraft(configuration);
  for (const id of draft.learnersNext) draft.learners.add(id);
  draft.learnersNext.clear();
  draft.outgoing.clear();
  return buildFromDraft(draft);
}

/** A mutable working copy of a configuration. `buildFromDraft` turns it back into an immutable value. */
class ConfigurationDraft {
  readonly original: Configuration;
  /** The voters after the change. */
  readonly voters: Set<NodeId>;
  /** In a joint configuration: the voters before the change. */
  readonly outgoing: Set<NodeId>;
  readonly learners: Set<NodeId>;
  /** Outgoing voters that will be learners. */
  readonly learnersNext: Set<NodeId>;

  constructor(original: Configuration) {
    this.original = original;
    this.voters = new Set(original.voters);
    this.outgoing = new Set(original.votersOutgoing);
    this.learners = new Set(original.learners);
    this.learnersNext = new Set(original.learnersNext);
  }

  apply(steps: readonly ConfigurationStep[]): void {
    for (const { op, id } of steps) {
      switch (op) {
        case 'voter':
          this.#makeVoter(id);
          break;
        case 'learner':
          this.#makeLearner(id);
          break;
        case 'remove':
          this.#remove(id);
          break;
      }
    }
    if (this.voters.size === 0) throw changeRejectedError('removed all voters');
  }

  #makeVoter(id: NodeId): void {
    this.#remove(id);
    this.voters.add(id);
  }

  /**
   * An outgoing voter becomes a learner only when the joint configuration ends. Nodes unaware of the change still count
   * it as a voter, so the old half must stay exactly as they know it.
   */
  #makeLearner(id: NodeId): void {
    this.#remove(id);
    if (this.outgoing.has(id)) this.learnersNext.add(id);
    else this.learners.add(id);
  }

  #remove(id: NodeId): void {
    this.voters.delete(id);
    this.learners.delete(id);
    this.learnersNext.delete(id);
  }
}

/**
 * Builds a configuration from a draft. Lists are sorted so that equal configurations have equal encodings. Former
 * members are recorded in `removed`, so that peers can refuse their connections with that reason and they exit.
 */
function buildFromDraft(draft: ConfigurationDraft): Configuration {
  const { original: before } = draft;
  const ids = new Set([...draft.voters, ...draft.outgoing, ...draft.learners]);
  const known = new Map(before.details.map((detail) => [detail.id, detail]));
  const removed = [...before.removed, ...members(before).filter((id) => !ids.has(id))].filter((id) => !ids.has(id));
  return {
    clusterId: before.clusterId,
    voters: sortedIds(draft.voters),
    votersOutgoing: sortedIds(draft.outgoing),
    learners: sortedIds(draft.learners),
    learnersNext: sortedIds(draft.learnersNext),
    autoLeave: draft.outgoing.size > 0,
    details: sortedIds(ids).map(
      (id) => known.get(id) ?? { id, address: null, directoryId: 0, joins: false, replaces: 0 },
    ),
    removed: removed.slice(-REMEMBERED_REMOVED_IDS_MAX),
  };
}

function sortedIds(ids: Iterable<NodeId>): NodeId[] {
  return [...ids].sort((a, b) => a - b);
}

function changeRejectedError(message: string): RaftkvError {
  return new RaftkvError('MEMBER_CHANGE_REFUSED', message);
}

/** Encodes a configuration as JSON, leaving `headroomBytes` free at the start for the caller's header. */
export function encodeConfiguration(configuration: Configuration, headroomBytes: number): Buffer {
  const text = JSON.stringify(configuration);
  const bytes = Buffer.alloc(headroomBytes + Buffer.byteLength(text));
  bytes.write(text, headroomBytes);
  return bytes;
}

/**
 * Decodes the output of `encodeConfiguration`, from `offset` to the end of the buffer.
 * @throws RaftkvError MESSAGE_INVALID if the bytes are not a valid configuration.
 */
export function decodeConfiguration(bytes: Buffer, offset: number): Configuration {
  if (bytes.length - offset > CONFIGURATION_BYTES_MAX) throw invalidConfigurationError('is too long');
  let raw: unknown;
  try {
    raw = JSON.parse(bytes.toString('utf8', offset));
  } catch {
    throw invalidConfigurationError('is not valid JSON');
  }
  const object = expectObject(raw);
  const configuration: Configuration = {
    clusterId: parseClusterId(object['clusterId']),
    voters: parseNodeIds(object['voters'], true),
    votersOutgoing: parseNodeIds(object['votersOutgoing'], true),
    learners: parseNodeIds(object['learners'], true),
    learnersNext: parseNodeIds(object['learnersNext'], true),
    autoLeave: object['autoLeave'] === true,
    details: expectArray(object['details']).map(parseMemberDetail),
    removed: parseNodeIds(object['removed'], false),
    ...('foundingLevel' in object && { foundingLevel: expectInteger(object['foundingLevel'], 0, LEVEL_MAX) }),
  };
  validateConfiguration(configuration);
  return configuration;
}

/**
 * Checks that a configuration's fields are consistent with each other. A configuration determines who can commit and is
 * reloaded on every restart, so a forged or corrupt one must never enter the log.
 */
function validateConfiguration(configuration: Configuration): void {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave, details, removed } = configuration;
  const all = sortedIds(members(configuration));
  // An empty voter set satisfies any quorum (`quorum.ts`), so every node could elect itself and commit alone.
  if (voters.length === 0) throw invalidConfigurationError('has no voters');
  // Such a member would count toward the quorum while also waiting to be promoted.
  if (learners.some((id) => isVoter(configuration, id)))
    throw invalidConfigurationError('has a voter that is a learner');
  if (learnersNext.some((id) => voters.includes(id) || !votersOutgoing.includes(id))) {
    throw invalidConfigurationError('has a future learner that is not an outgoing voter');
  }
  // The leader would try to leave a nonexistent joint configuration on every step.
  if (autoLeave && !isJoint(configuration)) throw invalidConfigurationError('has autoLeave set but is not joint');
  if (details.length !== all.length || details.some(({ id }, i) => id !== all[i])) {
    throw invalidConfigurationError('does not have exactly one detail record per member');
  }
  if (removed.some((id) => all.includes(id))) throw invalidConfigurationError('has a member that was removed');
}

function parseMemberDetail(raw: unknown): MemberDetail {
  const { id, address, directoryId, joins, replaces } = expectObject(raw);
  if (typeof joins !== 'boolean') throw invalidConfigurationError('has a member whose joins field is not a boolean');
  return {
    id: expectInteger(id, 1, NODE_ID_MAX),
    address: address === null ? null : parseNodeAddress(address),
    directoryId: expectInteger(directoryId, 0, DIRECTORY_ID_MAX),
    joins,
    replaces: expectInteger(replaces, 0, NODE_ID_MAX),
  };
}

function parseClusterId(raw: unknown): ClusterId {
  if (typeof raw === 'string' && CLUSTER_ID_PATTERN.test(raw)) return raw;
  throw invalidConfigurationError('has no cluster id');
}

function parseNodeAddress(raw: unknown): NodeAddress {
  const { host, clientPort, peerPort, adminPort } = expectObject(raw);
  if (typeof host !== 'string' || host.length === 0 || host.length > HOST_LENGTH_MAX)
    throw invalidConfigurationError('has an invalid host');
  return {
    host,
    clientPort: expectInteger(clientPort, 0, PORT_MAX),
    peerPort: expectInteger(peerPort, 0, PORT_MAX),
    adminPort: expectInteger(adminPort, 0, PORT_MAX),
  };
}

function expectObject(raw: unknown): Record<string, unknown> {
  if (typeof raw !== 'object' || raw === null || Array.isArray(raw))
    throw invalidConfigurationError('has a value that should be an object');
  return raw as Record<string, unknown>;
}

function expectArray(raw: unknown): readonly unknown[] {
  if (!Array.isArray(raw) || raw.length > 2 * MEMBERS_MAX)
    throw invalidConfigurationError('has a missing or oversized list');
  return raw;
}

/** @param sorted whether the ids must be in ascending order, as `buildFromDraft` produces them */
function parseNodeIds(raw: unknown, sorted: boolean): NodeId[] {
  const ids = expectArray(raw).map((id) => expectInteger(id, 1, NODE_ID_MAX));
  if (new Set(ids).size !== ids.length) throw invalidConfigurationError('lists a member twice');
  if (sorted && ids.some((id, i) => i > 0 && id < (ids[i - 1] ?? 0)))
    throw invalidConfigurationError('has ids out of order');
  return ids;
}

function expectInteger(raw: unknown, min: number, max: number): number {
  if (typeof raw === 'number' && Number.isSafeInteger(raw) && raw >= min && raw <= max) return raw;
  throw invalidConfigurationError('has a number out of range');
}

function invalidConfigurationError(what: string): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', `a configuration ${what}`);
}

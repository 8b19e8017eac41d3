import { RaftkvError } from '../base/errors.ts';
import { NODE_ID_MAX } from '../base/node-names.ts';
import { printable } from '../base/printable.ts';
import { readUint64, writeUint64 } from '../base/uint64.ts';
import { supportedVersions } from '../base/versions.ts';

/**
 * The peer handshake, in which two nodes validate each other before exchanging data.
 *
 * ```
 *   dialer                             listener
 *     hello ──────────────────────────▶  validates
 *     validates  ◀────────────────────── hello      (or refuses and closes)
 *     up; ping ───────────────────────▶  up         (or the dialer refuses and closes)
 * ```
 *
 * The ping tells the listener that its hello was accepted, so a connection is up on either side only after both have
 * accepted.
 *
 * The hello payload is little-endian. The magic number and `protocolMax` have the same offsets in every protocol
 * version, so that any two versions can recognize each other. Later versions may append fields, which this version
 * ignores. Both sides use the newest version that they have in common (docs/internals/formats.md).
 *
 * ```
 *  0  u32 magic            "RKVP"
 *  4  u16 protocolMax      newest protocol version that the sender supports
 *  6  u16 length           of the cluster name, in bytes
 *  8  u32 fromId
 * 12  u32 toId
 * 16  u64 incarnation      random id of the sender's process
 * 24  16 bytes cluster id  of the sender's data directory; zeros if it has none
 * 40  cluster name         UTF-8
 *  …  u8  channel          0 main, 1 bulk (snapshots)
 *  …  u16 protocolMin      oldest supported version; absent in version 4, which supports only itself
 * ```
 */
const MAGIC = 0x50564b52;
const CLUSTER_ID_OFFSET = 24;
const HELLO_FIXED_BYTES = 40;
const NO_CLUSTER_ID = '0'.repeat(32);
/** Maximum sizes of a cluster name and of a refusal text. Each must fit within `HANDSHAKE_PAYLOAD_BYTES_MAX`. */
const CLUSTER_NAME_BYTES_MAX = 512;
const REFUSAL_TEXT_BYTES_MAX = 512;

/** Maximum payload size during the handshake. Bounds the memory that an unauthenticated connection can use. */
export const HANDSHAKE_PAYLOAD_BYTES_MAX = 1024;

/** Which of the two connections to a peer this is: `main` carries Raft messages and `bulk` carries snapshots. */
export type Channel = 'main' | 'bulk';

const CHANNELS: readonly Channel[] = ['main', 'bulk'];

export interface Hello {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly clusterName: string;
  readonly fromId: number;
  readonly toId: number;
  readonly incarnation: number;
  /** 32 hexadecimal digits, or empty if the sender has not joined a cluster. */
  readonly clusterId: string;
  /** Null if the hello names a channel that this version does not recognize. */
  readonly channel: Channel | null;
}

/**
 * The reasons for refusing a peer, each with its remedy. A key's position determines its wire code, so only append to
 * this list.
 */
const REFUSAL_REMEDIES = {
  version:
    'Upgrade the older of the two nodes. If it is a member of a running cluster that is too old for a rolling upgrade, save a backup with `raftkv snapshot save`, stop all nodes, install the new version on each, and start them.',
  cluster: 'Configure the same cluster name on every node, and check host and peerPort.',
  self: 'Two entries of the configuration point to the same node: check ids, hosts and peerPorts.',
  wrongAddressee: 'A host and peerPort in the configuration belong to another node: check them on both nodes.',
  unknownPeer:
    'Add a new node to the cluster with `raftkv member add ID`. If there is no cluster yet, configure the same list of nodes on every node.',
  wrongDirection:
    'The node with the higher id dials the other: check that both nodes agree on the ids, and that it can reach the other.',
  certificate: 'Give each node its own certificate that names that node.',
  removed: 'Stop that node, or add it to the cluster again.',
  channel: 'Run the same version of raftkv on both nodes.',
  history:
    'These are different clusters, as when a node keeps its old data after a restore. To choose the data to keep, see docs/guides/troubleshooting.md, "Cluster id mismatch".',
  cloned:
    'Stop one of the two processes. If it belongs to another cluster, give that cluster a different name. If its machine was cloned, give the clone its own node id and move its copy of the data directory away.',
};

export type RefusalCode = keyof typeof REFUSAL_REMEDIES;

const REFUSAL_CODES = Object.keys(REFUSAL_REMEDIES) as RefusalCode[];

export interface Refusal {
  readonly code: RefusalCode;
  readonly text: string;
}

interface NodeIdentity {
  readonly selfId: number;
  readonly clusterName: string;
  /** Empty if this node has not joined a cluster. */
  readonly clusterId: string;
  readonly incarnation: number;
}

/** This node's identity and its view of the membership, against which incoming hellos are checked. */
export interface LocalIdentity extends NodeIdentity {
  isPeer(id: number): boolean;
  /** Whether the node was removed from the cluster. */
  isRemoved(id: number): boolean;
  /** The cluster level as of this node's last applied entry; see docs/internals/formats.md. */
  readonly level: number;
  /**
   * Whether a process with a different incarnation is already connected as node `id`
   * (docs/internals/design/membership.md, "Duplicate node ids are refused"). The id is freed immediately when that
   * process exits, or after `silentKeepAlivesMax` intervals if its machine or the network fails.
   *
   * Probing the existing process instead would evict a node that had only paused.
   */
  isIdInUse(id: number, incarnation: number): boolean;
}

/** @throws RaftkvError CONFIG_INVALID if the cluster name is longer than `CLUSTER_NAME_BYTES_MAX` */
export function encodeHello(local: NodeIdentity, toId: number, channel: Channel = 'main'): Buffer {
  const clusterName = Buffer.from(local.clusterName, 'utf8');
  if (clusterName.length > CLUSTER_NAME_BYTES_MAX) {
    throw new RaftkvError(
      'CONFIG_INVALID',
      `the cluster name is ${clusterName.length} bytes long`,
      `Choose a name of at most ${CLUSTER_NAME_BYTES_MAX} bytes.`,
    );
  }
  const channelAt = HELLO_FIXED_BYTES + clusterName.length;
  const payload = Buffer.alloc(channelAt + 3);
  payload.writeUInt32LE(MAGIC, 0);
  payload.writeUInt16LE(supportedVersions.protocolMax, 4);
  payload.writeUInt16LE(clusterName.length, 6);
  payload.writeUInt32LE(local.selfId, 8);
  payload.writeUInt32LE(toId, 12);
  writeUint64(payload, local.incarnation, 16);
  payload.write(local.clusterId, CLUSTER_ID_OFFSET, 'hex');
  payload.set(clusterName, HELLO_FIXED_BYTES);
  payload.writeUInt8(CHANNELS.indexOf(channel), channelAt);
  payload.writeUInt16LE(supportedVersions.protocolMin, channelAt + 1);
  return payload;
}

/** @throws RaftkvError FRAME_INVALID if the payload is not a valid hello */
export function decodeHello(payload: Buffer): Hello {
  if (payload.length < HELLO_FIXED_BYTES || payload.readUInt32LE(0) !== MAGIC) throw invalidHelloError();
  const nameEnd = HELLO_FIXED_BYTES + payload.readUInt16LE(6);
  const fromId = payload.readUInt32LE(8);
  if (nameEnd > payload.length || fromId === 0 || fromId > NODE_ID_MAX) throw invalidHelloError();
  const protocolMax = payload.readUInt16LE(4);
  const hasRange = payload.length >= nameEnd + 3;
  return {
    protocolMin: hasRange ? payload.readUInt16LE(nameEnd + 1) : protocolMax,
    protocolMax,
    clusterName: payload.toString('utf8', HELLO_FIXED_BYTES, nameEnd),
    fromId,
    toId: payload.readUInt32LE(12),
    incarnation: readUint64(payload, 16),
    clusterId: readClusterId(payload),
    channel: CHANNELS[payload[nameEnd] ?? 0] ?? null,
  };
}

function readClusterId(payload: Buffer): string {
  const clusterId = payload.toString('hex', CLUSTER_ID_OFFSET, HELLO_FIXED_BYTES);
  return clusterId === NO_CLUSTER_ID ? '' : clusterId;
}

function invalidHelloError(): RaftkvError {
  return new RaftkvError('FRAME_INVALID', 'a peer connection did not begin with a raftkv hello');
}

/** The peer that was dialed, and the channel. */
export interface DialTarget {
  readonly id: number;
  readonly channel: Channel;
}

/**
 * Returns the reason to refuse the sender of `hello`, or null to accept it.
 *
 * @param dialed the dial target, or null for an incoming connection
 */
export function checkHello(hello: Hello, local: LocalIdentity, dialed: DialTarget | null): Refusal | null {
  const { selfId } = local;
  const { protocolMin, protocolMax } = hello;
  const peerVersions = `node ${hello.fromId} speaks only ${formatVersionRange(hello)}`;
  if (protocolMax < supportedVersions.protocolMin || protocolMin > supportedVersions.protocolMax)
    return refusal(
      'version',
      `node ${selfId} speaks protocol ${formatVersionRange(supportedVersions)}, but ${peerVersions}`,
    );
  if (protocolMax < local.level)
    return refusal('version', `the cluster has been upgraded to level ${local.level}, but ${peerVersions}`);
  if (hello.clusterName !== local.clusterName) {
    // The name is untrusted input that ends up in logs and terminals.
    const name = printable(hello.clusterName);
    return refusal('cluster', `node ${selfId} belongs to cluster "${local.clusterName}", not "${name}"`);
  }
  if (hello.fromId === selfId) return refusal('self', `the peer has the same node id, ${selfId}`);
  if (hello.toId !== selfId)
    return refusal('wrongAddressee', `the peer dialed node ${hello.toId}, but this is node ${selfId}`);
  if (dialed !== null && hello.fromId !== dialed.id) {
    return refusal('wrongAddressee', `node ${dialed.id} was dialed, but node ${hello.fromId} answered`);
  }
  if (areDifferentClusters(hello.clusterId, local.clusterId)) {
    return refusal(
      'history',
      `the data directory of node ${selfId} belongs to cluster id ${local.clusterId}, that of node ${hello.fromId} to ${hello.clusterId}`,
    );
  }
  if (!local.isPeer(hello.fromId)) {
    if (local.isRemoved(hello.fromId)) return removedRefusal(hello.fromId);
    return refusal('unknownPeer', `node ${hello.fromId} is not a member of the cluster as node ${selfId} knows it`);
  }
  if (dialed === null && hello.fromId < selfId) {
    return refusal('wrongDirection', `node ${selfId} dials node ${hello.fromId}, not the other way round`);
  }
  if (local.isIdInUse(hello.fromId, hello.incarnation))
    return refusal('cloned', `another process runs as node ${hello.fromId}, and is connected to node ${selfId}`);
  const expected = dialed?.channel ?? hello.channel;
  if (expected === null || hello.channel !== expected) {
    return refusal('channel', `node ${selfId} expects the ${expected ?? 'main or the bulk'} channel`);
  }
  return null;
}

function formatVersionRange({ protocolMin, protocolMax }: Pick<Hello, 'protocolMin' | 'protocolMax'>): string {
  return protocolMin === protocolMax ? `version ${protocolMax}` : `versions ${protocolMin} to ${protocolMax}`;
}

/**
 * Whether two cluster ids conflict. An empty id, meaning that the node has not joined a cluster, conflicts with
 * nothing.
 */
export function areDifferentClusters(clusterIdA: string, clusterIdB: string): boolean {
  return clusterIdA !== '' && clusterIdB !== '' && clusterIdA !== clusterIdB;
}

export function removedRefusal(id: number): Refusal {
  return refusal('removed', `node ${id} was removed from the cluster`);
}

function refusal(code: RefusalCode, text: string): Refusal {
  return { code, text };
}

/**
 * Encodes a refusal: a u8 code followed by a message for the refused node's log (UTF-8, truncated to
 * `REFUSAL_TEXT_BYTES_MAX`).
 */
export function encodeRefusal({ code, text }: Refusal): Buffer {
  const textBytes = Buffer.from(text, 'utf8').subarray(0, REFUSAL_TEXT_BYTES_MAX);
  return Buffer.concat([Buffer.of(REFUSAL_CODES.indexOf(code) + 1), textBytes]);
}

/** @throws RaftkvError FRAME_INVALID if the payload is not a valid refusal */
export function decodeRefusal(payload: Buffer): Refusal {
  const code = REFUSAL_CODES[(payload[0] ?? 0) - 1];
  if (code === undefined) throw new RaftkvError('FRAME_INVALID', 'a peer refused the connection with an unknown code');
  // The text is untrusted input that ends up in logs and terminals.
  return { code, text: printable(payload.toString('utf8', 1)) };
}

/** Words a refusal for a status report, which has no separate field for the remedy. */
export function describeRefusal({ code, text }: Refusal): string {
  return `${text}. ${REFUSAL_REMEDIES[code]}`;
}

/** Converts a refusal into an error for this node's log. */
export function refusalError({ code, text }: Refusal, refusedBy: 'us' | 'peer'): RaftkvError {
  const who = refusedBy === 'us' ? 'refused a peer' : 'refused by a peer';
  return new RaftkvError('PEER_REFUSED', `${who} (${code}): ${text}`, REFUSAL_REMEDIES[code]);
}

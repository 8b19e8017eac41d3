/** What a node says about its cluster when a client connects. */
import { isHost } from '../../base/addresses.ts';

/** Requests the node's cluster id, a notice when it shuts down, and cluster notices. */
export const GREETING = 'mn notice cluster\r\n';
/** The greeting of a client with a password. A node that admits anonymous clients then requires the login too. */
export const LOGIN_GREETING = 'mn notice cluster login\r\n';
/** Makes a greeting ask for one of the connections that a node reserves for `raftkv` commands. */
export const asOperator = (greeting: string): string => greeting.replace('cluster', 'cluster operator');
export const GREETING_REPLY = /^MN(?: ([0-9a-f]+))?$/;

export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

export interface ClusterIdentity {
  /** Empty if the node has not reported it. */
  readonly name: string;
  /** Empty if the node has not joined a cluster yet. A restore or recovery changes it. */
  readonly id: string;
}

export interface ClusterNotice extends ClusterIdentity {
  /** Orders the notices of one cluster id. */
  readonly index: number;
  readonly members: readonly NodeAddress[];
  /** Whether old data beside the node's directory keeps it from bootstrapping a cluster. */
  readonly isBesideOldData: boolean;
}

export function isClusterNotice(line: string): boolean {
  return line.startsWith('CLUSTER ');
}

/** Skips unknown fields, and members that have no usable address. */
export function parseClusterNotice(line: string): ClusterNotice {
  const words = line.split(' ');
  const field = (name: string) => words.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1) ?? '';
  const members = field('members').split(',').flatMap(parseMember);
  const isBesideOldData = field('waiting') === 'overlookedData';
  return { name: field('name'), id: field('id'), index: Number(field('index')) || 0, members, isBesideOldData };
}

function parseMember(text: string): NodeAddress[] {
  const [, host = '', digits] = /^\[?(.+?)\]?:(\d+)$/.exec(text) ?? [];
  const port = Number(digits);
  return isHost(host) && port > 0 && port < 65_536 ? [{ host, port }] : [];
}

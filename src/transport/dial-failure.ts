// Explains why a peer could not be dialed.

import { isIP } from 'node:net';
import { hostAndPort } from '../base/addresses.ts';
import { RaftkvError } from '../base/errors.ts';
import type { PeerAddress } from './types.ts';

/** For a name with several addresses, Node.js reports an error without a message that holds one error for each. */
function attemptsOf(cause: Error): readonly Error[] {
  return cause instanceof AggregateError ? cause.errors : [cause];
}

export function describeDialFailure(cause: Error): string {
  return attemptsOf(cause)
    .map(({ message }) => message)
    .join(', ');
}

export function unreachableError(peer: PeerAddress, cause: Error | null): RaftkvError {
  return cannotReach(
    peer,
    cause === null ? 'the peer closed the connection during the handshake' : describeDialFailure(cause),
    'Start that node, or check its host and peerPort and the firewall between the two.',
  );
}

/** Returns null unless the peer listens on IPv4, and every address that was dialed is IPv6. */
export function findFamilyMismatch(peer: PeerAddress, listenHost: string, cause: Error): RaftkvError | null {
  if (isIP(listenHost) !== 4 || !attemptsOf(cause).every(wasIpv6)) return null;
  return cannotReach(
    peer,
    `it listens on the IPv4 address ${listenHost}, but ${peer.host} has only IPv6 addresses`,
    `In cluster.json, change that node's listenHost or peerListenHost from ${listenHost} to ::, and restart the node. ` +
      'Or give its host an IPv4 address.',
  );
}

/** An IPv4-mapped address does reach an IPv4 listener. */
function wasIpv6(attempt: Error): boolean {
  const address = 'address' in attempt ? String(attempt.address) : '';
  return isIP(address) === 6 && !address.startsWith('::ffff:');
}

function cannotReach({ id, host, port }: PeerAddress, detail: string, remedy: string): RaftkvError {
  const message = `node ${id} cannot be reached at ${hostAndPort(host, port)}: ${detail}`;
  return new RaftkvError('PEER_UNREACHABLE', message, remedy);
}

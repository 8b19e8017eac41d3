/** What a node of the simulation runs: the way up from its disk, its client port, and its side of a handshake. */
export { highestSupportedLevel, supportedVersions } from '../../src/base/versions.ts';
export { openReplica } from '../../src/replica/assembly/open-replica.ts';
export { attachTracers } from '../../src/server/feed/tracers.ts';
export { checkHello, decodeHello, encodeHello } from '../../src/transport/handshake.ts';
export { openClientDoor } from './client-door.ts';

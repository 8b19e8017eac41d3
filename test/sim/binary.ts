/**
 * The production code that a simulated node runs: startup from disk, the client port, and its side of the handshake.
 */
export { baseLevel, highestSupportedLevel, supportedVersions } from '../../src/base/versions.ts';
export { largeTable } from '../../src/kv/client-sessions/table.ts';
export { openReplica } from '../../src/replica/assembly/open-replica.ts';
export { ClusterAccess } from '../../src/server/access/cluster-access.ts';
export { StallDetector } from '../../src/server/diagnostics/stall-detector.ts';
export { attachTracers } from '../../src/server/feed/tracers.ts';
export { checkHello, decodeHello, encodeHello } from '../../src/transport/handshake.ts';
export { openSimClientPort } from './client-port.ts';

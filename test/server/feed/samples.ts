import { baseLevel } from '../../../src/base/versions.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';

/** Returns the sample of an idle follower of node 1, with `changes` applied. */
export function sampleWith(changes: Partial<NodeSample> = {}): NodeSample {
  return {
    ...{ version: '0.1.0', uptimeSeconds: 60, ready: true, reason: '', healthProblem: '', warnings: [] },
    ...{ role: 'follower', term: 2, leader: 1 },
    ...{ firstLogIndex: 1, lastLogIndex: 100, commitIndex: 100, appliedIndex: 100, logBytes: 4096 },
    ...{ peersConnected: [1, 2, 3], certificateExpiryMs: null },
    ...{ snapshotIndex: 0, snapshotBytes: 0, snapshotting: false, diskFreeBytes: 500, diskSizeBytes: 1000 },
    ...{ items: 10, storeBytes: 1000, storeBytesMax: 1024 ** 3, connections: 3, connectionsMax: 1000 },
    ...{ pendingWrites: 0, pendingReads: 0, memoryBytes: 64 * 1024 ** 2 },
    operations: { get: 0, set: 0, delete: 0, arithmetic: 0, touch: 0, flush: 0 },
    requestDurations: { boundsMs: [1, 10, 100], reads: [0, 0, 0, 0], writes: [0, 0, 0, 0] },
    ...{ followers: [], elections: [], lastWrite: null },
    build: changes.version ?? '0.1.0',
    level: baseLevel(),
    reasonCode: '',
    healthProblemCode: '',
    warningCodes: [],
    electionSteps: [],
    incidents: [],
    ...changes,
  };
}

import type { Mutant } from './mutant.ts';

/** Bugs in the archive, which is written by a separate process and not by the simulated nodes. */
export const archiveMutants: readonly Mutant[] = [
  {
    name: 'archive-trusts-foreign-base',
    fault: "restores from another cluster's snapshot that has the name of a base",
    file: 'archive/files.ts',
    within: 'inspectBase',
    find: 'foundId !== clusterId',
    replace: 'foundId === undefined',
    test: 'test/archive/faults.test.ts',
  },
  {
    name: 'archive-spans-missing-file',
    fault: 'reports a range as restorable although one of its log files is missing',
    file: 'archive/catalog.ts',
    within: 'chainFrom',
    find: 'if (log.start.index > end.index) break;',
    replace: '',
    test: 'test/archive/faults.test.ts',
  },
  {
    name: 'archive-does-not-sync',
    fault: 'counts entries as archived while they are only in the page cache',
    file: 'archive/writer.ts',
    find: '{ create: true, dataSync: true }',
    replace: '{ create: true, dataSync: false }',
    test: 'test/archive/faults.test.ts',
  },
];

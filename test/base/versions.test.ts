import { beforeEach, describe, expect, it } from 'vitest';
import { assertLevelSupported, highestLevelForProtocol, highestSupportedLevel } from '../../src/base/versions.ts';
import { encodeLevelPayload, readClusterLevel, readEntry, sealEntry } from '../../src/raft/state/entry.ts';
import { stubSupportedVersions } from '../support/stub-versions.ts';

beforeEach(() => stubSupportedVersions({ protocolMin: 5, protocolMax: 12, logLevels: [4, 6, 9] }));

describe('cluster levels', () => {
  it('are negotiated as the highest that both binaries support, whatever their protocol versions', () => {
    expect([4, 5, 6, 8, 9, 12].map(highestLevelForProtocol)).toEqual([4, 4, 6, 6, 9, 9]);
    expect(highestSupportedLevel()).toBe(9);
  });

  it('are rejected with a remedy if they are unsupported', () => {
    assertLevelSupported(9, 'the log');
    const refusal = { code: 'FORMAT_UNSUPPORTED', remedy: expect.stringContaining('newer') };
    expect(() => assertLevelSupported(10, 'the log')).toThrow(expect.objectContaining(refusal));
  });

  it('make reading a log entry fail if it raises the cluster to an unsupported level', () => {
    const entry = (level: number) => sealEntry(encodeLevelPayload(level), 'level', 1, 7).bytes;
    expect(readClusterLevel(readEntry(entry(9), 0))).toBe(9);
    expect(() => readEntry(entry(10), 0)).toThrow(expect.objectContaining({ code: 'FORMAT_UNSUPPORTED' }));
  });
});

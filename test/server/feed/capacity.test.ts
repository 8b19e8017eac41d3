import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { createCapacityCheck } from '../../../src/server/feed/capacity.ts';

const MIB = 2 ** 20;

function startCheck(storeBytesMax = 16 * MIB) {
  const usage = {
    storeBytes: 0,
    isAtConnectionLimit: false,
    requestIdsUsage: 0,
    rejections: { store: 0, connections: 0, requestIds: 0 },
  };
  const logged: string[] = [];
  const log = (_: object, message: string) => void logged.push(message);
  let nowMs = 0;
  const check = createCapacityCheck({
    nodeId: 1,
    clock: { monotonicMs: () => nowMs },
    logger: { ...silentLogger, info: log, error: log },
    limits: { storeBytesMax, itemBytesMax: MIB },
    readUsage: () => usage,
  });
  const fullAfter = (seconds: number) => {
    nowMs += seconds * 1000;
    return check().map(({ resource }) => resource);
  };
  return { usage, logged, fullAfter };
}

describe('the capacity check', () => {
  it.each([
    [1023.5, 1024, ['store']],
    [1020, 1024, []],
    [1.5, 2, []],
    [3, 2, ['store']],
  ])('reports an idle store with %d of %d MiB as %j', (used, limit, expected) => {
    const { usage, fullAfter } = startCheck(limit * MIB);
    usage.storeBytes = used * MIB;
    expect(fullAfter(3600)).toEqual(expected);
  });

  it.each(['store', 'connections', 'requestIds'] as const)(
    'reports %s rejections until they stop, and logs both once',
    (resource) => {
      const { usage, logged, fullAfter } = startCheck();
      for (let i = 0; i < 5; i++) {
        usage.rejections[resource]++;
        expect([fullAfter(1), fullAfter(8)]).toEqual([[resource], [resource]]);
      }
      expect(fullAfter(2)).toEqual([]);
      usage.rejections[resource] = 0;
      expect(fullAfter(1), 'after `stats reset`').toEqual([]);
      expect(logged).toEqual([expect.stringContaining('was full'), expect.stringContaining('no longer full')]);
    },
  );

  it('does not flood the log while the connections hover at their limit', () => {
    const { usage, logged, fullAfter } = startCheck();
    for (let i = 0; i < 100; i++) {
      usage.isAtConnectionLimit = i % 2 === 1;
      expect(fullAfter(0.05)).toHaveLength(i % 2);
    }
    expect(logged).toHaveLength(1);
  });
});

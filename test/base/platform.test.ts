import { describe, expect, it } from 'vitest';
import { platformOf } from '../../src/base/platform.ts';

describe('a platform', () => {
  it('uses O_DSYNC for durability only on Linux', () => {
    expect(platformOf('linux').syncMethod).toBe('dataSync');
    // macOS has O_DSYNC, but it does not flush the drive's cache.
    expect(platformOf('darwin').syncMethod).toBe('sync');
    expect(platformOf('freebsd').syncMethod).toBe('sync');
  });

  it('uses /proc only on Linux', () => {
    expect(platformOf('linux')).toMatchObject({ processInfoSource: 'proc', openFilesLimitSource: 'proc' });
    expect(platformOf('darwin')).toMatchObject({ processInfoSource: 'sysctl', openFilesLimitSource: 'shell' });
    expect(platformOf('freebsd')).toMatchObject({ processInfoSource: 'nothing', openFilesLimitSource: 'shell' });
    for (const name of ['darwin', 'freebsd'] as const) expect(platformOf(name).hasDescriptorPaths).toBe(false);
  });
});

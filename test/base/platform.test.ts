import { describe, expect, it } from 'vitest';
import { platformOf, refuseWindows } from '../../src/base/platform.ts';

describe('a platform', () => {
  it('uses O_DSYNC for durability only on Linux', () => {
    expect(platformOf('linux').durableBy).toBe('dataSync');
    // macOS has O_DSYNC, but it does not flush the drive's cache.
    expect(platformOf('darwin').durableBy).toBe('sync');
    expect(platformOf('freebsd').durableBy).toBe('sync');
  });

  it('uses /proc only on Linux', () => {
    expect(platformOf('linux')).toMatchObject({ processesBy: 'proc', openFilesLimitSource: 'proc' });
    expect(platformOf('darwin')).toMatchObject({ processesBy: 'sysctl', openFilesLimitSource: 'shell' });
    expect(platformOf('freebsd')).toMatchObject({ processesBy: 'nothing', openFilesLimitSource: 'shell' });
    for (const name of ['darwin', 'freebsd'] as const) expect(platformOf(name).hasDescriptorPaths).toBe(false);
  });

  it('is rejected if it is Windows', () => {
    expect(() => refuseWindows('win32')).toThrow(expect.objectContaining({ code: 'PLATFORM_UNSUPPORTED' }));
    for (const name of ['linux', 'darwin', 'freebsd'] as const) expect(() => refuseWindows(name)).not.toThrow();
  });
});

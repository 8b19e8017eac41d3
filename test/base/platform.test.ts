import { describe, expect, it } from 'vitest';
import { platformOf, refuseWindows } from '../../src/base/platform.ts';

describe('a platform', () => {
  it('makes a write durable by O_DSYNC on Linux only', () => {
    expect(platformOf('linux').durableBy).toBe('dataSync');
    // O_DSYNC exists there, but does not reach the disk.
    expect(platformOf('darwin').durableBy).toBe('sync');
    expect(platformOf('freebsd').durableBy).toBe('sync');
  });

  it('is asked for facts by /proc on Linux only', () => {
    expect(platformOf('linux')).toMatchObject({ processesBy: 'proc', openFilesLimitSource: 'proc' });
    expect(platformOf('darwin')).toMatchObject({ processesBy: 'sysctl', openFilesLimitSource: 'shell' });
    expect(platformOf('freebsd')).toMatchObject({ processesBy: 'nothing', openFilesLimitSource: 'shell' });
    for (const name of ['darwin', 'freebsd'] as const) expect(platformOf(name).hasDescriptorPaths).toBe(false);
  });

  it('is refused if it is Windows', () => {
    expect(() => refuseWindows('win32')).toThrow(expect.objectContaining({ code: 'PLATFORM_UNSUPPORTED' }));
    for (const name of ['linux', 'darwin', 'freebsd'] as const) expect(() => refuseWindows(name)).not.toThrow();
  });
});

import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { platformOf } from '../../src/base/platform.ts';
import {
  clientConnectionsMax,
  readOpenFilesMax,
  requireOpenFiles,
  resourceWarnings,
} from '../../src/node/resources.ts';
import { fakeConfig } from '../cli/fake-cluster.ts';
import { platformHas } from '../support/platform.ts';

const config = fakeConfig(1);

describe('the process resources that a configuration needs', () => {
  it('include a file descriptor for every connection', () => {
    expect(resourceWarnings(config, 356)).toEqual([]);
    expect(resourceWarnings(config, 355)).toEqual([
      expect.stringMatching(/^limits\.connectionsMax: needs 356 open files, but the limit of this process is 355/),
    ]);
  });

  it('leave clients only the descriptors that nothing else needs', () => {
    expect(clientConnectionsMax(config, Number.POSITIVE_INFINITY)).toBe(100);
    expect(clientConnectionsMax(config, 356)).toBe(100);
    expect(clientConnectionsMax(config, 300)).toBe(44);
    expect(clientConnectionsMax(config, 64)).toBe(8);
  });

  it('include enough file descriptors for a node without clients', () => {
    expect(() => requireOpenFiles(63)).toThrow('may open 63 files, but a node needs at least 64');
    requireOpenFiles(64);
  });

  it('are compared with the actual limits of this process', () => {
    expect(readOpenFilesMax()).toBeGreaterThan(0);
  });

  it.runIf(platformHas('POSIX shell'))(
    'are checked against the same open file limit from a shell as from /proc',
    () => {
      expect(readOpenFilesMax(platformOf('darwin'))).toBe(readOpenFilesMax());
    },
  );
});

describe('less frequent garbage collections', () => {
  it('rely on a flag that this version of Node.js supports', () => {
    expect(execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })).toContain('--heap-growing-percent');
  });
});

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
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

// These fail if a version of V8 no longer reads its flags at run time.
describe('the heap of a dedicated process', { tags: 'long' }, () => {
  function measure(scenario: string, nodeOptions = ''): number {
    const argv = ['--expose-gc', '--import', 'tsx', join(import.meta.dirname, 'heap-program.js'), scenario];
    const env = { ...process.env, NODE_OPTIONS: nodeOptions };
    return Number(execFileSync(process.execPath, argv, { env, encoding: 'utf8' }));
  }

  it('stops growing its semi-spaces at 8 MiB', () => {
    expect(measure('semi-space')).toBe(8);
  });

  it('keeps the semi-space size that the user chose', () => {
    expect(measure('semi-space', '--max-semi-space-size=32')).toBe(32);
  });

  it('follows --heap-growing-percent, beyond the fourfold growth that V8 would choose at most', () => {
    expect(measure('tenfold growth')).toBeGreaterThan(8);
  });

  it('grows a lot between full collections while those are frequent', () => {
    expect(measure('frequent collections')).toBeGreaterThan(4);
  });

  it('grows little between full collections once those are rare again', () => {
    expect(measure('frequent, then rare collections')).toBeLessThan(3);
  });
});

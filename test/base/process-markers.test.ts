import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, uptime } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { markThisProcess, stateOfMarker } from '../../src/base/process-markers.ts';
import { assessHolder } from '../../src/storage/lock/record.ts';

let home: string;
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'raftkv-markers-'));
  mkdirSync(join(home, 'raftkv/processes'), { recursive: true });
  vi.stubEnv('LOCALAPPDATA', home);
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true });
});

const markerName = (bootOffsetSeconds = 0) =>
  `${Math.round(Date.now() / 1000 - uptime()) + bootOffsetSeconds}-${randomUUID()}`;

function leaveMarker(name: string): string {
  writeFileSync(join(home, 'raftkv/processes', name), '');
  return name;
}

function assess(started: string) {
  const place = { boot: 'windows', pidNamespace: 'markers' };
  const holder = { pid: 4, host: 'laptop', since: '', id: '', place, started };
  return assessHolder({ state: 'held', beat: 1, holder }, place, () => stateOfMarker(started));
}

describe('a lock that a Windows process held', () => {
  it('is free once its marker is closed', () => {
    expect(assess(leaveMarker(markerName()))).toBe('free');
  });

  it('must be watched if its marker is on another machine', () => {
    expect(assess(markerName())).toBe('unknown');
  });

  it('must be watched if its marker came with a disk image', () => {
    expect(assess(leaveMarker(markerName(-120)))).toBe('unknown');
  });

  it('must be watched if its record names a file that is not a marker', () => {
    expect(assess(leaveMarker('../notes'))).toBe('unknown');
  });
});

it.runIf(process.platform === 'linux')('uses no marker where exclusive opens have no effect, as on Linux', () => {
  expect(markThisProcess()).toBeNull();
});

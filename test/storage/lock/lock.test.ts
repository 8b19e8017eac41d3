import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import type { RaftkvError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { platformOf } from '../../../src/base/platform.ts';
import { type DataDirLock, type LockOptions, lockDataDir } from '../../../src/storage/lock/lock.ts';
import { describeHolder, formatRecord } from '../../../src/storage/lock/record.ts';
import { systemInfo } from '../../../src/storage/lock/system.ts';
import { bundleProgram } from '../../support/bundle.ts';
import { platformHas } from '../../support/platform.ts';

let programs: string;
let program: string;
let directory: string;
const children: ChildProcess[] = [];

beforeAll(async () => {
  programs = mkdtempSync(join(tmpdir(), 'raftkv-lock-program-'));
  program = join(programs, 'contender.mjs');
  await bundleProgram(join(import.meta.dirname, 'contender.ts'), program);
});
afterAll(() => rmSync(programs, { recursive: true }));

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-lock-'));
});

afterEach(async () => {
  for (const child of children.splice(0)) await end(child);
  for (const each of held.splice(0)) await each.release();
  expect(lost).toEqual([]);
  rmSync(directory, { recursive: true, force: true });
});

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, 'exit');
  child.kill('SIGKILL');
  await exited;
}

/** Starts another process that tries to acquire the lock, and returns its output; see `contender.ts`. */
async function contender(): Promise<{ child: ChildProcess; said: string }> {
  const child = spawn(process.execPath, [program, directory], { stdio: ['ignore', 'pipe', 'inherit'] });
  children.push(child);
  const [data] = (await once(child.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
  return { child, said: data.toString() };
}

const lost: RaftkvError[] = [];
const held: DataDirLock[] = [];

async function lock(options: Partial<LockOptions> = {}): Promise<DataDirLock> {
  const onLost = (error: RaftkvError) => void lost.push(error);
  const taken = await lockDataDir(directory, { clock: systemClock, logger: silentLogger, onLost, ...options });
  held.push(taken);
  return taken;
}

describe('the data directory lock', () => {
  it('names the holder without control characters, even if its record is forged', () => {
    const holder = { pid: 1, host: 'a\u001b[2J', since: 'b\n', id: '', place: null, started: null };
    expect(describeHolder({ state: 'held', beat: 1, holder })).toBe('process 1 on host a\\u001b[2J, since b\\u000a');
  });

  it('rejects a second process, names the holder, and becomes free when the holder is killed', async () => {
    const { child, said } = await contender();
    expect(said).toBe('held');
    await expect(lock()).rejects.toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`process ${child.pid} on host ${hostname()}, since 2`),
      remedy: expect.stringContaining(`${child.pid}`),
    });
    await end(child);
    const mine = await lock();
    expect((await contender()).said).toBe('DATA_DIR_LOCKED');
    await mine.release();
    expect((await contender()).said).toBe('held');
  });

  it('is won by exactly one of many processes that take over from a dead holder', { tags: 'long' }, async () => {
    await end((await contender()).child);
    const said = (await Promise.all(Array.from({ length: 6 }, contender))).map((each) => each.said);
    expect(said.sort()).toEqual([
      'DATA_DIR_LOCKED',
      'DATA_DIR_LOCKED',
      'DATA_DIR_LOCKED',
      'DATA_DIR_LOCKED',
      'DATA_DIR_LOCKED',
      'held',
    ]);
    expect(readdirSync(join(directory, 'LOCK'))).toHaveLength(1);
  });

  it('excludes even the holding process until it is released', async () => {
    const first = await lock();
    await expect(lock()).rejects.toMatchObject({
      code: 'DATA_DIR_LOCKED',
      ...(systemInfo().place && { remedy: expect.stringContaining('That is this process') }),
    });
    expect(first.check()).toBe(true);
    await first.release();
    expect(first.check()).toBe(false);
    await lock();
  });

  it.runIf(platformHas('/proc'))('stays with a suspended process, and says how to resume it', async () => {
    const { child } = await contender();
    const refusal = {
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`a suspended process: process ${child.pid} `),
      remedy: expect.stringMatching(`\`fg\`.*pgid= -p ${child.pid}`),
    };
    await vi.waitFor(() => {
      // Resuming a suspended test run also resumes this child.
      child.kill('SIGSTOP');
      return expect(lock()).rejects.toMatchObject(refusal);
    }, 60_000);
  });

  it.runIf(platformHas('/proc'))('leaves no descriptor open after its release', async () => {
    const countOpen = () =>
      readdirSync('/proc/self/fd').filter((name) => existsSync(`/proc/self/fd/${name}/0000000001`)).length;
    const mine = await lock();
    expect(countOpen()).toBe(1);
    await mine.release();
    expect(countOpen()).toBe(0);
  });

  it.runIf(platformHas('/proc'))('does not mistake a later process with the same pid for the holder', async () => {
    const { child } = await contender();
    await end(child);
    // The holder is dead and this process has its pid. Only the start times tell them apart.
    const path = join(directory, 'LOCK', '0000000001');
    const record = readFileSync(path, 'utf8');
    const inherited = record
      .replace(`"pid":${child.pid}`, `"pid":${process.pid}`)
      .replace(/"started":"\d+"/, '"started":"1"');
    expect(inherited).not.toBe(record);
    writeFileSync(path, inherited);
    expect((await lock()).check()).toBe(true);
  });

  it('is watched by a process on another host, which logs that it is waiting', { tags: 'long' }, async () => {
    await lock({ system: { ...systemInfo(), host: 'db1', place: { boot: 'another', pidNamespace: 'another' } } });
    const log: string[] = [];
    const logger = { ...silentLogger, warn: (_fields: object, message: string) => void log.push(message) };
    await expect(lock({ logger })).rejects.toMatchObject({
      code: 'DATA_DIR_LOCKED',
      message: expect.stringContaining(`process ${process.pid} on host db1, since 2`),
    });
    expect(log).toEqual([
      expect.stringMatching(
        /^the data directory was last used by process \d+ on host db1, since .*; waiting up to 8 s to see/,
      ),
    ]);
  });

  it('is not acquired by a process that is aborted while watching', async () => {
    await lock({ system: { ...systemInfo(), place: { boot: 'another', pidNamespace: 'another' } } });
    const stopping = new AbortController();
    const logger = { ...silentLogger, warn: () => stopping.abort('stopping') };
    await expect(lock({ logger, signal: stopping.signal })).rejects.toBe('stopping');
    expect(readdirSync(join(directory, 'LOCK'))).toEqual(['0000000001']);
  });

  it('removes files left by other versions, and continues above the highest generation', async () => {
    const folder = join(directory, 'LOCK');
    mkdirSync(folder);
    writeFileSync(join(folder, '0000000007'), releasedRecord());
    writeFileSync(join(folder, '4711-abc.tmp'), 'left behind');
    await lock();
    expect(readdirSync(folder)).toEqual(['0000000008']);
  });
});

describe.runIf(platformHas('/proc'))('system process information', () => {
  it('includes the pid scope and start time of this process', () => {
    const { pid, place, started, stateOf } = systemInfo();
    expect(place).toEqual({
      boot: expect.stringMatching(/^[0-9a-f-]{36}$/),
      pidNamespace: expect.stringContaining('pid:'),
    });
    expect(stateOf(pid)).toMatchObject({ kind: 'alive', started });
    expect(started).toMatch(/^\d+$/);
  });

  it('is limited to whether a process exists without /proc', async () => {
    const child = spawn('sleep', ['60']);
    children.push(child);
    const { started, stateOf } = systemInfo(platformOf('darwin'));
    expect(started).toBeNull();
    expect(stateOf(child.pid ?? 0)).toEqual({ kind: 'alive', started: null });
    await end(child);
    expect(stateOf(child.pid ?? 0)).toEqual({ kind: 'dead' });
    expect(systemInfo(platformOf('freebsd')).place).toBeNull();
  });

  it('reports an exited process as dead, even before its parent reaps it', async () => {
    // The program that replaces the shell never reaps the shell's child.
    const parent = spawn('sh', ['-c', 'true & echo $!; exec sleep 60'], { stdio: ['ignore', 'pipe', 'inherit'] });
    children.push(parent);
    const [data] = (await once(parent.stdout, 'data')) as [Buffer];
    const { stateOf } = systemInfo();
    await vi.waitFor(() => expect(stateOf(Number(data))).toEqual({ kind: 'dead' }), { timeout: 60_000 });
    await end(parent);
    expect(stateOf(parent.pid ?? 0)).toEqual({ kind: 'dead' });
  });
});

function releasedRecord(): string {
  const holder = { pid: 1, host: 'h', since: '', id: '', place: null, started: null };
  return formatRecord({ state: 'released', beat: 0, holder });
}

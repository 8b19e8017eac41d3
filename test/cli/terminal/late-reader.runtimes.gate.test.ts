import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, startCluster, until } from '../../support/cluster.ts';
import { HAS_TERMINAL, startInTerminal } from '../../support/terminal.ts';

/** The built commands, with a reader that takes their output late. It must cost nobody else anything. */

const BIN = resolve(import.meta.dirname, '../../../bin/raftkv.js');
const VALUE = 'v'.repeat(500);

let cluster: Cluster;
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 });
  await writeKeys(20_000);
});
afterAll(() => cluster?.stop());

/** The keys are long, so that few writes make much output. The values differ, or `changes` would not list them. */
async function writeKeys(count: number, target = cluster): Promise<void> {
  const client = await target.connect(1);
  for (let done = 0; done < count; done += 500) {
    const set = (_: unknown, i: number) => `ms ${`${i}`.padStart(240, 'k')} ${`${done}`.length} q\r\n${done}\r\n`;
    await client.request(`${Array.from({ length: 500 }, set).join('')}mn\r\n`);
  }
}

const environment = () => ({ ...process.env, RAFTKV_CONFIG: cluster.operatorFile });
const withRaftkv = (script: string) => `raftkv() { "${process.execPath}" "${BIN}" "$@"; }\n${script}`;

/** Starts a script whose standard output is a socket, which nobody reads yet. */
function startScript(script: string, stdout: 'pipe' | number = 'pipe') {
  const child = spawn('sh', ['-c', withRaftkv(script)], {
    cwd: cluster.folder,
    env: environment(),
    detached: true,
    stdio: ['ignore', stdout, 'pipe'],
  });
  let errors = '';
  child.stderr?.on('data', (chunk) => {
    errors += chunk;
  });
  const exited = once(child, 'exit');
  const signal = (name: NodeJS.Signals) => process.kill(-(child.pid as number), name);
  onTestFinished(async () => {
    if (child.exitCode === null && child.signalCode === null) signal('SIGKILL');
    await exited;
    for (const stream of child.stdio) stream?.destroy();
  });
  return { pid: child.pid, output: child.stdout as Readable, errors: () => errors, signal };
}

/** Writes until `watch` shows a write, so that it has started. */
async function untilWatching(output: () => string): Promise<void> {
  await until('watch to start', async () => {
    await cluster.command('cli', 'set', 'probe', '1');
    return output().includes('probe') || undefined;
  });
}

describe.runIf(process.platform === 'linux')('a late reader', () => {
  it.each([
    ['a pipe', (dump: string) => `${dump} | { head -c 1; sleep 600; }`],
    ['a socket', (dump: string) => dump],
  ])('of `log dump` on %s does not keep the node from starting', async (_, script) => {
    await cluster.kill(1, 'SIGTERM');
    onTestFinished(() => cluster.heal());
    const { output } = startScript(script(`raftkv log dump --json "${cluster.directory(1)}"`));
    await once(output, 'readable');
    await until('the node to start', () =>
      cluster.start(1).then(
        () => true,
        () => undefined,
      ),
    );
    await cluster.serving(1);
  });

  it('gets all answers to a script that it has written to the end first', async () => {
    await cluster.command('cli', 'set', 'k'.repeat(100), VALUE);
    const script = `{ yes 'get ${'k'.repeat(100)}' | head -n 10000; touch written; } | raftkv cli |
      { until [ -e written ]; do sleep 0.05; done; wc -c >&2; }`;
    await expect.poll(startScript(script).errors).toBe(`${10_000 * (VALUE.length + 1)}\n`);
  });

  it('on a socket is not a reason to read a script ahead, so its producer is held back', async () => {
    const child = spawn(process.execPath, [BIN, 'cli'], { env: environment() });
    onTestFinished(() => void child.kill('SIGKILL'));
    // Far more than a socket holds, and less than the limit on reading ahead.
    child.stdin.on('error', () => {}).end(`incr counted${' '.repeat(1_000)}\n`.repeat(16_000));
    for await (const line of createInterface({ input: child.stdout })) if (line === '300') break;
    expect(child.stdin.writableFinished).toBe(false);
  });

  it.each(['cli watch', 'changes'])('of `%s` shares a socket whose other writers can still wait', async (command) => {
    const { pid, output } = startScript(`kill -STOP $$; raftkv ${command} & sleep 600`);
    const flags = () => readFileSync(`/proc/${pid}/fdinfo/1`, 'utf8').match(/^flags.*/m)?.[0];
    const before = flags();
    await until('the first output', async () => {
      process.kill(pid as number, 'SIGCONT');
      await cluster.command('cli', 'set', 'probe', '1');
      return output.readableLength > 0 || undefined;
    });
    expect(flags()).toBe(before);
  });

  it('of `changes` on a socket does not keep it from being terminated', async () => {
    const child = spawn(process.execPath, [BIN, 'changes'], { env: environment() });
    onTestFinished(() => void child.kill('SIGKILL'));
    await expect.poll(() => child.stdout.readableLength).toBeGreaterThanOrEqual(child.stdout.readableHighWaterMark);
    // Gives the command time to fill the socket. Less time would only make the test miss a blocked process.
    await sleep(500);
    expect(child.exitCode, 'the output is more than the socket holds').toBeNull();
    child.kill('SIGTERM');
    await expect.poll(() => child.signalCode).toBe('SIGTERM');
    child.stdout.destroy();
  });

  it('of `changes` on a socket gets the warning of a pending flush after the last row', async () => {
    const own = await startCluster({ nodes: 1 });
    onTestFinished(() => own.stop());
    await writeKeys(2_000, own);
    await (await own.connect(1)).request('flush_all 86400\r\n');
    // The shell stays, because Node.js discards the unread output of a child that has exited.
    const { output } = startScript(`raftkv changes --config "${own.operatorFile}" 2>&1; exec >&-; sleep 600`);
    await once(output, 'readable');
    // Gives the command time to queue its rows. Less time would only make the test miss a wrong order.
    await sleep(1_000);
    expect((await text(output)).split('\n').at(-2)).toMatch(/^Warning: a delayed flush_all is pending/);
  });
});

describe.runIf(process.platform === 'linux')('`cli watch` shows or counts every write of a burst', () => {
  /** More than the sockets and the node's buffer hold. */
  const WRITES = 150_000;

  async function expectAccounted(output: () => string, errors: () => string): Promise<void> {
    const skipped = () =>
      [...errors().matchAll(/watch skipped ([\d,]+) write/g)].map(([, n]) => n?.replaceAll(',', ''));
    const shown = () => output().match(/kkk\d+ {2}stored/g)?.length ?? 0;
    await expect.poll(() => skipped().reduce((sum, count) => sum + Number(count), shown())).toBe(WRITES);
    expect(shown()).toBeLessThan(WRITES);
  }

  it('in a file, which gets only the writes', async () => {
    const file = join(cluster.folder, 'watched');
    const descriptor = openSync(file, 'w');
    const { errors, signal } = startScript('raftkv cli watch', descriptor);
    closeSync(descriptor);
    const output = () => readFileSync(file, 'utf8');
    await untilWatching(output);
    signal('SIGSTOP');
    await writeKeys(WRITES);
    signal('SIGCONT');
    await expectAccounted(output, errors);
    expect(output()).not.toContain('skipped');
  });

  it.runIf(HAS_TERMINAL)('in a terminal that was stopped with Ctrl-S', async () => {
    const env = { RAFTKV_CONFIG: cluster.operatorFile };
    const program = startInTerminal([process.execPath, BIN, 'cli', 'watch'], { cwd: cluster.folder, env });
    onTestFinished(() => program.close());
    await untilWatching(program.output);
    program.type('\x13');
    await writeKeys(WRITES);
    program.type('\x11');
    await expectAccounted(program.output, program.output);
  });
});

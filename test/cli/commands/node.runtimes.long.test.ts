import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { FORWARDED_SIGNAL_MS_MAX } from '../../../src/cli/terminal/signals.ts';
import { SPAWNER_VARIABLE } from '../../../src/node/messages.ts';
import { bundleProgram } from '../../support/bundle.ts';
import { HAS_TERMINAL } from '../../support/terminal.ts';
import { createQueue, fakeConfig, type Queue } from '../fake-cluster.ts';

const PATIENCE = { timeout: 60_000, interval: 50 };

let folder: string;
let program: string;
let config: string;
const processes: ChildProcess[] = [];

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-node-'));
  program = join(folder, 'node-process.mjs');
  await bundleProgram(join(import.meta.dirname, 'node-process.mjs'), program);
  config = join(folder, 'cluster.json');
  const { cluster, nodes } = fakeConfig(3);
  writeFileSync(config, JSON.stringify({ cluster, nodes }));
});
afterAll(() => {
  for (const child of processes) child.kill('SIGKILL');
  rmSync(folder, { recursive: true });
});

interface LogLine {
  readonly level: string;
  readonly node: number;
  readonly msg: string;
  readonly code?: string;
}

interface Run {
  readonly child: ChildProcess;
  readonly log: Queue<LogLine>;
  readonly messages: Queue<unknown>;
  readonly ended: Promise<{ code: number | null; stderr: string }>;
  /** Reads the log up to the line with this message. */
  until(msg: string): Promise<LogLine>;
}

function run(
  behavior: string,
  { spawner = false, id = 2, launcher = [] as string[], environment = {}, file = config } = {},
): Run {
  const [command = '', ...args] = [...launcher, process.execPath, program, file, String(id), behavior];
  const child = spawn(command, args, {
    env: { ...process.env, ...environment, ...(spawner && { [SPAWNER_VARIABLE]: '1' }) },
    stdio: ['pipe', 'pipe', 'pipe', ...(spawner ? (['ipc'] as const) : [])],
  });
  processes.push(child);
  const log = createQueue<LogLine>();
  const messages = createQueue<unknown>();
  child.on('message', (message) => messages.push(message));
  if (child.stdout === null || child.stderr === null) throw new Error('no output to read');
  createInterface({ input: child.stdout }).on('line', (line) => log.push(JSON.parse(line)));
  const stderr = text(child.stderr);
  const ended = new Promise<{ code: number | null; stderr: string }>((resolveEnd) => {
    child.once('exit', async (code) => resolveEnd({ code, stderr: await stderr }));
  });
  return {
    child,
    log,
    messages,
    ended,
    async until(msg) {
      for (;;) {
        const line = await log.next();
        if (line.msg === msg) return line;
      }
    },
  };
}

/** Mimics npx: a shell runs the command and does not forward signals. */
const SHELL = ['sh', '-c', '"$0" "$@"; exit'];

describe.concurrent('raftkv node', () => {
  it('reloads the log level on SIGHUP', async () => {
    const ownConfig = join(folder, 'level.json');
    const write = (logLevel: string) => writeFileSync(ownConfig, JSON.stringify({ cluster, nodes, logLevel }));
    const { cluster, nodes } = fakeConfig(3);
    write('warn');
    const node = run('says more', { file: ownConfig });
    expect(await node.until('a warning')).toMatchObject({ level: 'warn' });
    write('info');
    node.child.kill('SIGHUP');
    expect(await node.until('no leader')).toMatchObject({ level: 'info' });
    node.child.kill('SIGTERM');
  });

  it('stops when the npx process that started it is killed', { tags: 'long' }, async () => {
    const node = run('behaves', { launcher: SHELL, environment: { npm_lifecycle_script: 'raftkv' } });
    await node.until('serving');
    node.child.kill('SIGTERM');
    expect(await node.until('stopping')).toMatchObject({ reason: 'npm exited' });
    await node.until('stopped');
  });

  it.runIf(existsSync('/proc/self'))('stops when SIGKILL to npx has orphaned its shell', { tags: 'long' }, async () => {
    const node = run('behaves', { launcher: [...SHELL, ...SHELL], environment: { npm_lifecycle_script: 'raftkv' } });
    await node.until('serving');
    node.child.kill('SIGKILL');
    expect(await node.until('stopping')).toMatchObject({ reason: 'npm exited' });
    await node.until('stopped');
  });

  // The imported `onTestFinished` would attach the cleanup to whichever concurrent test started last.
  it.skipIf(!HAS_TERMINAL).for([
    ['stops when its terminal closes', '', '< /dev/tty', 'terminal closed'],
    ['keeps running under nohup, and reloads its files', 'nohup', '', 'no leader'],
  ])('%s', async ([, launcher, input, answer], { onTestFinished }) => {
    const log = join(folder, `terminal ${launcher}`);
    const command = `${launcher} "${process.execPath}" "${program}" "${config}" 2 behaves ${input} > "${log}" & echo $! > "${log} pid"; sleep 60`;
    const terminal = spawn('script', ['--quiet', '--command', command, '/dev/null'], { stdio: 'ignore' });
    processes.push(terminal);
    await vi.waitFor(() => expect(readFileSync(log, 'utf8')).toContain('"serving"'), PATIENCE);
    const pid = Number(readFileSync(`${log} pid`, 'latin1'));
    onTestFinished(() => {
      try {
        process.kill(pid, 'SIGKILL');
      } catch {
        // It has stopped.
      }
    });
    terminal.kill('SIGKILL');
    await vi.waitFor(() => expect(readFileSync(log, 'utf8')).toContain(`"${answer}"`), PATIENCE);
  });

  it('notifies systemd when its ports are open', async () => {
    const told = join(folder, 'told');
    const program = `#!/bin/sh\necho "$NOTIFY_SOCKET $@" > ${told}\nkill -HUP $PPID\n`;
    writeFileSync(join(folder, 'systemd-notify'), program, { mode: 0o700 });
    const environment = { NOTIFY_SOCKET: '@socket', PATH: `${folder}:${process.env['PATH']}` };
    const node = run('behaves', { environment });
    // Logged in response to the signal that the fake systemd-notify sends.
    await node.until('no leader');
    expect(readFileSync(told, 'utf8')).toBe('@socket --ready\n');
    node.child.kill('SIGTERM');
  });

  it('keeps running if systemd cannot be notified', async () => {
    const node = run('behaves', { environment: { NOTIFY_SOCKET: '@socket', PATH: join(folder, 'nowhere') } });
    expect(await node.until('cannot notify systemd that the node has started')).toMatchObject({ level: 'warn' });
    node.child.kill('SIGTERM');
    expect((await node.ended).code).toBe(0);
  });

  it.each(['SIGTERM', 'SIGINT', 'SIGQUIT'] as const)('stops on %s and exits with 0', async (signal) => {
    const node = run('behaves');
    expect(await node.until('listening')).toMatchObject({ level: 'info', node: 2, clientPort: 11_002 });
    expect(await node.until('this node is the leader')).toMatchObject({ leader: 2, term: 4 });
    await node.until('serving');
    node.child.kill(signal);
    await node.until('stopped');
    expect(await node.ended).toEqual({ code: 0, stderr: '' });
  });

  it('stops immediately and exits with 0 if it has not started yet', async () => {
    const node = run('waits');
    await node.until('listening');
    node.child.kill('SIGTERM');
    await node.until('stopped');
    expect(await node.ended).toEqual({ code: 0, stderr: '' });
  });

  it('reloads its files on SIGHUP, standalone and under a spawner', async () => {
    for (const spawner of [false, true]) {
      const { child, until, ended } = run('well', { spawner });
      await until('serving');
      child.kill('SIGHUP');
      await until('no leader');
      child.kill('SIGTERM');
      expect((await ended).code).toBe(0);
    }
  });

  it('ignores unrelated signals, and does not start the inspector', async () => {
    const node = run('behaves');
    await node.until('serving');
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGALRM'] as const) {
      node.child.kill(signal);
      // Once the node has handled SIGHUP, it has also handled the earlier signal.
      node.child.kill('SIGHUP');
      await node.until('no leader');
    }
    node.child.kill('SIGTERM');
    expect(await node.ended).toEqual({ code: 0, stderr: '' });
  });

  it('exits immediately on a second Ctrl-C', async () => {
    const node = run('never stops');
    await node.until('serving');
    node.child.kill('SIGINT');
    await node.until('stopping');
    await setTimeout(FORWARDED_SIGNAL_MS_MAX + 10);
    node.child.kill('SIGINT');
    await node.until('SIGINT again: exiting immediately');
    expect((await node.ended).code).toBe(1);
  });

  it.each([
    ['refuses', 'segment 3 is damaged', 'WAL_DAMAGED'],
    ['breaks', 'segment 3 is damaged', 'WAL_DAMAGED'],
    ['throws', 'a bug', 'UNEXPECTED'],
    ['rejects', 'a bug', 'UNEXPECTED'],
  ])('that %s logs %s with its code and exits with 1', async (behavior, msg, code) => {
    const node = run(behavior);
    expect(await node.until(msg)).toMatchObject({ level: 'error', code });
    expect((await node.ended).code).toBe(1);
  });

  it('logs its removal from the cluster, stops, and exits with 0', async () => {
    const node = run('is removed', { spawner: true });
    await node.until('node 2 was removed from cluster fake; stopping');
    await node.until('stopped');
    expect((await node.ended).code).toBe(0);
    const said = [];
    for (let i = 0; i < 4; i++) said.push(await node.messages.next());
    expect(said.at(-1)).toEqual({ kind: 'removed' });
  });

  it('exits with 1 if its shutdown fails', async () => {
    const node = run('fails to stop');
    await node.until('serving');
    node.child.kill('SIGTERM');
    expect(await node.until('segment 3 is damaged')).toMatchObject({ code: 'WAL_DAMAGED' });
    expect((await node.ended).code).toBe(1);
  });

  it('rejects an unknown node id as a usage error', async () => {
    const { code, stderr } = await run('behaves', { id: 9 }).ended;
    expect(code).toBe(2);
    expect(stderr).toBe('raftkv: cluster fake has no node 9; it has 1, 2, 3\n');
  });
});

describe.concurrent('raftkv node under a spawner', () => {
  it('reports its state to the spawner', async () => {
    const node = run('behaves', { spawner: true });
    expect(await node.messages.next()).toEqual({ kind: 'listening' });
    expect(await node.messages.next()).toEqual({ kind: 'leaderChanged', leader: 2, term: 4 });
    expect(await node.messages.next()).toEqual({ kind: 'serving' });
  });

  it('reports a fatal error to the spawner', async () => {
    const node = run('refuses', { spawner: true });
    const fatal = { kind: 'fatal', code: 'WAL_DAMAGED', message: 'segment 3 is damaged', remedy: 'Restore it.' };
    expect(await node.messages.next()).toEqual(fatal);
    expect((await node.ended).code).toBe(1);
  });

  it('reports to the spawner that the configuration no longer lists it', async () => {
    const node = run('behaves', { spawner: true, id: 9 });
    expect(await node.messages.next()).toMatchObject({ kind: 'fatal', code: 'CONFIG_INVALID' });
  });

  it('stops gracefully when the spawner exits', async () => {
    const node = run('behaves', { spawner: true });
    await node.until('serving');
    node.child.disconnect();
    await node.until('stopped');
    expect((await node.ended).code).toBe(0);
  });

  it('stops gracefully when the spawner exits while a message is being sent', async () => {
    const node = run('is busy', { spawner: true });
    await node.until('blocked');
    const disconnected = once(node.child, 'disconnect');
    node.child.disconnect();
    await disconnected;
    node.child.stdin?.write('x');
    await node.until('no leader');
    await node.until('stopped');
    expect((await node.ended).code).toBe(0);
  });

  it.skipIf(!existsSync('/dev/full'))('keeps serving while its log cannot be written', async () => {
    const node = run('well', { spawner: true, launcher: ['sh', '-c', 'exec "$0" "$@" > /dev/full'] });
    const until = async (kind: string) => {
      while (((await node.messages.next()) as { kind: string }).kind !== kind);
    };
    await until('serving');
    node.child.kill('SIGHUP');
    await until('leaderChanged');
    node.child.kill('SIGTERM');
    expect((await node.ended).code).toBe(0);
  });

  it('stops gracefully when the spawner exits and its log pipe is closed', async () => {
    const node = run('behaves', { spawner: true });
    expect(await node.messages.next()).toEqual({ kind: 'listening' });
    node.child.stdout?.destroy();
    node.child.disconnect();
    expect((await node.ended).code).toBe(0);
  });

  it('leaves Ctrl-C to the spawner, and stops on SIGTERM', async () => {
    const node = run('behaves', { spawner: true });
    await node.until('serving');
    node.child.kill('SIGINT');
    node.child.kill('SIGTERM');
    expect(await node.until('stopping')).toMatchObject({ reason: 'SIGTERM' });
    expect((await node.ended).code).toBe(0);
  });
});

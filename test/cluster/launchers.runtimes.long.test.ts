import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { describe, expect, it, vi } from 'vitest';
import { platformHas } from '../support/platform.ts';
import { createProject, PATIENCE, type Project, type Started } from '../support/project.ts';
import { HAS_TERMINAL } from '../support/terminal.ts';

const SERVING = '"serving"';
const WITH_CHANNEL = { stdio: ['ignore', 'pipe', 'pipe', 'ipc'] } as Parameters<Project['start']>[1];
/** Several times as long as raftkv takes to notice that its parent has exited. */
const PARENT_NOTICED_MS = 2_000;
/** More than a pipe holds, so that a completed write proves that the command is reading. */
const ITEMS = `{"key":"a","value":"x"}\n${Array.from({ length: 20 }, (_, i) => `{"key":"k${i}","value":"${'x'.repeat(50_000)}"}\n`).join('')}`;

const AS_PID_1 = [[], ['--user', '--map-root-user']]
  .map((options) => ['unshare', ...options, '--pid', '--fork', '--kill-child', '--mount-proc'])
  .find(([program = '', ...args]) => spawnSync(program, [...args, 'true']).status === 0);
if (AS_PID_1 === undefined) console.warn('skipped: cannot create a PID namespace');

async function withNode(): Promise<Project> {
  const project = await createProject();
  await project.start(['raftkv', 'node', '--id', '1']).waitFor(SERVING);
  return project;
}

const feed = ({ child }: Started, text: string) => new Promise((resolve) => child.stdin?.write(text, resolve));
const childOf = ({ child: { pid } }: Started) => Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));
const exitCodeOf = (project: Project, ...args: string[]) => project.start(['raftkv', ...args]).exited;
const untilLogged = (project: Project, text: string) =>
  vi.waitFor(() => expect(readFileSync(join(project.directory, 'log'), 'utf8')).toContain(text), PATIENCE);

describe.runIf(platformHas('/proc') && AS_PID_1).each([
  ['SIGINT', 130],
  ['SIGTERM', 143],
] as const)('as PID 1, on %s,', (signal, exitCode) => {
  it('an import exits and imports nothing', async () => {
    const project = await withNode();
    const command = project.start([...(AS_PID_1 ?? []), 'raftkv', 'import', '-']);
    await feed(command, ITEMS);
    process.kill(childOf(command), signal);
    await command.waitFor('nothing was imported');
    command.child.stdin?.end();
    expect(await command.exited).toBe(exitCode);
    expect(await exitCodeOf(project, 'cli', 'get', 'a')).toBe(1);
  });

  it('a command without a handler of its own exits', async () => {
    const project = await withNode();
    const command = project.start([...(AS_PID_1 ?? []), 'raftkv', 'cli']);
    await feed(command, 'help\n');
    await command.waitFor('delete');
    process.kill(childOf(command), signal);
    await vi.waitFor(() => expect(command.child.exitCode).toBe(exitCode), PATIENCE);
  });

  it('`changes` exits although nobody reads its output', async () => {
    const project = await withNode();
    const item = (_: unknown, i: number) => `{"key":"${`${i}`.padStart(240, 'k')}","value":"x"}\n`;
    project.write('items.jsonl', Array.from({ length: 20_000 }, item).join(''));
    expect(await exitCodeOf(project, 'import', 'items.jsonl')).toBe(0);
    const command = project.start([...(AS_PID_1 ?? []), 'raftkv', 'changes']);
    command.child.stdout?.pause();
    await command.waitFor('Listing changes');
    // Gives the command time to fill the socket. Less time would only make the test miss a blocked process.
    await setTimeout(1_000);
    process.kill(childOf(command), signal);
    await vi.waitFor(() => expect(command.child.exitCode).toBe(exitCode), PATIENCE);
  });
});

describe.runIf(platformHas('/proc'))('under npm', () => {
  it.each(['raftkv spawn > log 2>&1 & raftkv status --wait', 'sh start.sh'])(
    'a cluster keeps running after the script `%s`',
    async (script) => {
      const project = await createProject({ db: script });
      project.write('start.sh', 'setsid nohup raftkv spawn > log 2>&1 &\nraftkv status --wait\n');
      expect(await project.start(['npm', 'run', 'db']).exited).toBe(0);
      await setTimeout(PARENT_NOTICED_MS);
      expect(await exitCodeOf(project, 'cli', 'set', 'a', 'x')).toBe(0);
    },
  );

  it.each(['npm run db', 'npx raftkv spawn'])('killing `%s` stops the cluster', async (command) => {
    const project = await createProject({ db: 'raftkv spawn' });
    const npm = project.start(command.split(' '));
    await npm.waitFor(SERVING);
    npm.child.kill('SIGTERM');
    await npm.waitFor('all nodes stopped');
  });

  it('killing npx interrupts an import', async () => {
    const project = await withNode();
    // `cat` keeps the input open after npx has exited.
    project.write('items', ITEMS);
    const shell = project.start([
      'sh',
      '-c',
      '(cat items; echo fed >&2; sleep 600) | npx raftkv import - & echo $! > pid',
    ]);
    await shell.waitFor('fed');
    process.kill(Number(readFileSync(join(project.directory, 'pid'), 'utf8')), 'SIGTERM');
    await shell.waitFor('nothing was imported');
  });
});

describe.runIf(platformHas('/proc') && HAS_TERMINAL)('after its terminal has closed', () => {
  /** Returns a function that closes the terminal. */
  function inTerminal(project: Project, command: string) {
    const terminal = project.start(['script', '--quiet', '--command', `${command} & sleep 600`, '/dev/null']);
    return async () => {
      terminal.child.kill('SIGKILL');
      await setTimeout(PARENT_NOTICED_MS);
    };
  }

  it('`nohup npx raftkv spawn` keeps running', async () => {
    const project = await createProject();
    const close = inTerminal(project, 'nohup npx raftkv spawn > log');
    await untilLogged(project, SERVING);
    await close();
    expect(await exitCodeOf(project, 'cli', 'set', 'a', 'x')).toBe(0);
  });

  it('a command that cannot write its progress ends as on SIGHUP', async () => {
    const project = await withNode();
    project.write('items', ITEMS);
    project.write('feed.sh', 'cat items; echo fed > log; until [ -e closed ]; do sleep 0.1; done');
    // The shell survives the hangup, so no signal reaches the command.
    const close = inTerminal(project, "trap '' HUP; sh feed.sh | raftkv import -; echo exit $? >> log; true");
    await untilLogged(project, 'fed');
    await close();
    project.write('closed', '');
    await untilLogged(project, 'exit 129');
  });

  it('`nohup raftkv import` finishes', async () => {
    const project = await withNode();
    project.write('items', ITEMS);
    project.write('feed.sh', 'cat items; echo fed >> log; until [ -e closed ]; do sleep 0.1; done');
    const close = inTerminal(project, 'nohup sh feed.sh | nohup raftkv import - >> log');
    await untilLogged(project, 'fed');
    await close();
    project.write('closed', '');
    await vi.waitFor(async () => expect(await exitCodeOf(project, 'cli', 'get', 'a')).toBe(0), PATIENCE);
  });
});

describe.runIf(platformHas('/proc'))("with an IPC channel that is not the spawner's, as under PM2,", () => {
  it.each([
    ['node --id 1', SERVING],
    ['archive run --archive archive', '"started"'],
  ])('`raftkv %s` stops gracefully on SIGINT', async (command, ready) => {
    const server = (await createProject()).start(['raftkv', ...command.split(' ')], WITH_CHANNEL);
    await server.waitFor(ready);
    server.child.kill('SIGINT');
    await server.waitFor('"stopped"');
    expect(await server.exited).toBe(0);
  });

  it('a node stops when the channel closes', async () => {
    const node = (await createProject()).start(['raftkv', 'node', '--id', '1'], WITH_CHANNEL);
    await node.waitFor(SERVING);
    node.child.disconnect();
    expect(await node.exited).toBe(0);
  });
});

it.runIf(platformHas('/proc'))('`raftkv spawn` stops when every process gets SIGUSR2, as from nodemon', async () => {
  const project = await createProject();
  const spawner = project.start(['raftkv', 'spawn']);
  await spawner.waitFor(SERVING);
  for (const pid of project.pids()) process.kill(pid, 'SIGUSR2');
  await spawner.waitFor('all nodes stopped');
  expect(await spawner.exited).toBe(0);
});

it.runIf(platformHas('/proc'))(
  'importing the package reads no environment variable, which Deno would refuse',
  async () => {
    const project = await createProject();
    project.write(
      'load.mjs',
      `const read = [];
    const isOwn = () => !/node:|node_modules/.test(new Error().stack.split('\\n')[3]);
    process.env = new Proxy(process.env, { get: (env, name) => (isOwn() && read.push(name), env[name]) });
    for (const name of ['', '/keyv', '/unstorage', '/session', '/rate-limit']) await import('raftkv' + name);
    console.log('read:', JSON.stringify(read));`,
    );
    const program = project.start([process.execPath, 'load.mjs']);
    await program.waitFor('read:');
    expect(program.output()).toBe('read: []\n');
  },
);

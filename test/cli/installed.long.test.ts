import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { Command } from 'commander';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { shellQuote } from '../../src/base/shell.ts';
import { createProgram } from '../../src/cli/program.ts';
import { type PortBlock, reservePorts } from '../../src/library/ports.ts';
import { until } from '../support/cluster.ts';
import { HAS_TERMINAL, type Program, startInTerminal, startPiped } from '../support/terminal.ts';
import { installWithYarn } from '../support/yarn.ts';

/**
 * Runs every command from the installed tarball, in a terminal, piped and under Yarn, on a cluster with TLS and
 * passwords. Bundling changes how modules load, many commands branch on the terminal, and Yarn replaces much of
 * `node:fs`, so tests of the source cannot replace this one.
 */

const root = resolve(import.meta.dirname, '../..');
/** Nodes 1 to 3 found the cluster, 4 and 5 join it, and 6 is a cluster of its own. */
const NODE_COUNT = 6;
const PORTS_PER_NODE = 3;

/** An operator's working directory, and the programs started in it. */
class Session {
  readonly isTerminal: boolean;
  readonly #folder: string;
  readonly #binFolder: string;
  readonly #ports: PortBlock;
  readonly #programs = new Map<Program, string>();

  /** @param binFolder has the `raftkv` to run */
  constructor(isTerminal: boolean, ports: PortBlock, binFolder: string) {
    this.isTerminal = isTerminal;
    this.#binFolder = binFolder;
    this.#folder = mkdtempSync(join(project, 'session-'));
    this.#ports = ports;
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  read(name: string): string {
    return readFileSync(this.path(name), 'utf8');
  }

  write(name: string, text: string, mode = 0o600): void {
    writeFileSync(this.path(name), text, { mode });
  }

  node(id: number) {
    const [clientPort, peerPort, adminPort] = this.#ports.ports.slice((id - 1) * PORTS_PER_NODE);
    return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
  }

  /** Writes a copy of cluster.json with these nodes and settings. */
  configure(name: string, ids: readonly number[], settings: object = {}): void {
    const nodes = ids.map((id) => this.node(id));
    this.write(name, JSON.stringify({ ...JSON.parse(this.read('cluster.json')), nodes, ...settings }));
  }

  start(line: string): Program {
    const PATH = [this.#folder, this.#binFolder, process.env['PATH']].join(delimiter);
    const options = { cwd: this.#folder, env: { PATH, XDG_STATE_HOME: this.#folder } };
    const program = (this.isTerminal ? startInTerminal : startPiped)(line.split(' '), options);
    this.#programs.set(program, line);
    return program;
  }

  started(line: string): Program {
    for (const [program, each] of this.#programs) if (each === line) return program;
    throw new Error(`no earlier step has started ${line}`);
  }

  async run(line: string, expected: RegExp): Promise<string> {
    const program = this.start(line);
    await this.succeeds(program);
    expect(program.output()).toMatch(expected);
    return program.output();
  }

  /** For commands that report a state which the cluster reaches in the background. */
  async runUntilSuccess(line: string, expected: RegExp): Promise<void> {
    await expect.poll(() => this.run(line, expected), { timeout: 60_000 }).toMatch(expected);
  }

  async succeeds(program: Program): Promise<void> {
    expect(await program.exited(), program.output()).toBe(0);
    expect(program.output()).not.toMatch(/unexpected error|\(node:\d+\)|\[object Object\]|\bundefined\b|\bNaN\b/);
    if (!this.isTerminal) expect(program.rawOutput()).not.toContain('\x1b');
  }

  async stop(program: Program): Promise<void> {
    program.interrupt();
    await this.succeeds(program);
  }

  /** Waits for a server's log message. Logs are text in a terminal, and JSON in a pipe. */
  async logs(program: Program, message: RegExp): Promise<void> {
    await program.waitFor(message);
    expect(program.output().includes('{"level":'), program.output()).toBe(!this.isTerminal);
  }

  async spawn(line: string): Promise<Program> {
    const program = this.start(line);
    await this.logs(program, /(Cluster demo\S*|the cluster) is serving/);
    return program;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#programs.keys()].map((program) => program.close()));
    this.#ports.release();
  }
}

type Steps = Readonly<Record<string, (session: Session) => Promise<unknown>>>;

const ARCHIVER = 'raftkv archive run --archive archive';
const joinLine = (id: number) => `raftkv node --id ${id} --join --config all.json`;

/** One step for each command. Together they follow the life of a cluster, so each depends on the earlier ones. */
const COMMANDS: Steps = {
  async init(session) {
    await session.run('raftkv init --tls', /Created cluster\.json/);
    session.write('users.txt', 'ops:secret\n');
    session.write('permissions.json', JSON.stringify({ users: { ops: { write: [''], admin: 'full' } } }));
    const settings = { dataDir: 'data', authFile: 'users.txt', permissionsFile: 'permissions.json' };
    session.configure('cluster.json', [1, 2, 3], settings);
    session.configure('all.json', [1, 2, 3, 4, 5, 6]);
    session.configure('restored.json', [6], { dataDir: 'restored' });
  },
  async bundle(session) {
    await session.run('raftkv init --production --hosts db-1,db-2,db-3', /Created production/);
    await session.run('raftkv bundle --add db-4 --config production/cluster.json', /db-4 is node 4/);
  },
  async certs(session) {
    await session.run('raftkv certs --config all.json', /Created 9 certificates/);
    await session.run('raftkv certs --config all.json --renew', /Renewed /);
  },
  'permissions check': (session) => session.run('raftkv permissions check ops', /admin: +full/),
  spawn: (session) => session.spawn('raftkv spawn'),
  'archive run': (session) => session.logs(session.start(ARCHIVER), /archiving the log/),
  status: (session) => session.runUntilSuccess('raftkv status', /(\bready\b[\s\S]*){3}node \d leads/),
  'upgrade finish': (session) => session.run('raftkv upgrade finish', /(is at|to) level \d/),
  async cli(session) {
    await session.run('raftkv cli set greeting hello', /^stored/);
    await session.run('raftkv cli get greeting', session.isTerminal ? /^hello\n +5 bytes/ : /^hello$/);
    await session.run('raftkv lock lock:held -- raftkv cli locks', /waiters +label\nlock:held +\d+ +\d+ s +0 /);
    const shell = session.start('raftkv cli');
    if (session.isTerminal) await shell.waitFor(/demo\S*> /);
    shell.type('get greeting\n');
    await shell.waitFor(session.isTerminal ? /hello[\s\S]*demo\S*> / : /hello/);
    shell.endInput();
    await session.succeeds(shell);
    const subscriber = session.start('raftkv cli follow');
    await subscriber.waitFor(/hello/);
    subscriber.interrupt();
    // Like `tail -f`, it ends by the signal, which `script` reports as a shell does.
    expect(await subscriber.exited()).toBe(session.isTerminal ? 130 : 'SIGINT');
    const reloader = session.start('raftkv cli follow --exact greeting -- cat');
    await reloader.waitFor(/^hello/);
    reloader.interrupt();
    expect(await reloader.exited()).toBe(session.isTerminal ? 130 : 'SIGINT');
  },
  async lock(session) {
    session.write(
      'ask',
      '#!/bin/sh\necho "name?"\nread name\necho "$name has $RAFTKV_LOCK_KEY"\nexec sleep 600\n',
      0o700,
    );
    const holder = session.start('raftkv lock --ttl 600 lock:a -- ask');
    await holder.waitFor(/name\?/);
    holder.type('ada\n');
    await holder.waitFor(/ada has lock:a/);
    expect(await session.start('raftkv lock --wait 0 lock:a -- true').exited()).toBe(75);
    holder.interrupt();
    expect(await holder.exited()).toBe(session.isTerminal ? 130 : 'SIGINT');
    await session.run('raftkv lock --wait 0 lock:a -- raftkv cli get greeting', /^hello/);
  },
  async top(session) {
    const top = session.start('raftkv top');
    await top.waitFor(/Node \d is the leader/);
    if (session.isTerminal) top.type('q');
    await session.succeeds(top);
  },
  usage: (session) => session.run('raftkv usage', /holds 1 item[\s\S]*greeting/),
  async export(session) {
    await session.run('raftkv export items.jsonl', /Exported 1 item/);
    expect(JSON.parse(session.read('items.jsonl'))).toMatchObject({ key: 'greeting', value: 'hello' });
  },
  async import(session) {
    session.write('more.jsonl', session.read('items.jsonl').replace('greeting', 'imported'));
    await session.run('raftkv import more.jsonl', /Imported 1 /);
  },
  'snapshot save': (session) => session.run('raftkv snapshot save backup', /Saved 2 items/),
  'snapshot inspect': (session) => session.run('raftkv snapshot inspect backup', /items +2,/),
  'archive status': (session) => session.runUntilSuccess('raftkv archive status --archive archive', /is up to date/),
  changes: (session) => session.run('raftkv changes --archive archive', /ops +set greeting/),
  undo: (session) => session.run('raftkv undo --prefix imported --since 1h --apply', /Deleted 1 item/),
  async 'archive verify'(session) {
    await session.run('raftkv archive verify --archive archive', /The archive is intact/);
    await session.stop(session.started(ARCHIVER));
  },
  'snapshot restore': (session) => session.run('raftkv snapshot restore backup -c restored.json', /Restored 2 items/),
  async node(session) {
    await session.logs(session.start('raftkv node --id 6 -c restored.json'), /serving/);
    await session.run('raftkv cli get imported -c restored.json', /^hello/);
  },
  async copy(session) {
    const source = `--from 127.0.0.1:${session.node(6).clientPort} --from-tls --from-auth-file users.txt`;
    await session.run(`raftkv copy ${source} --prefix imported`, /Copied 1 /);
    await session.run('raftkv cli get imported', /^hello/);
    await session.stop(session.started('raftkv node --id 6 -c restored.json'));
  },
  bench: (session) => session.run('raftkv bench --seconds 1 --warmup 0 --keys 10 --connections 3 --rate 200', /p99/),
  async slowlog(session) {
    // Whether any request was slow depends on the machine.
    await session.run('raftkv slowlog', /\d m?s\b/);
    const load = session.start('raftkv bench --seconds 600 --keys 10 --connections 3 --rate 50');
    await session.runUntilSuccess('raftkv slowlog --clients', /\bops\b/);
    load.interrupt();
    await load.exited();
  },
  check: (session) => session.run('raftkv check', /All replicas hold the same state/),
  async 'member add'(session) {
    session.start(joinLine(4));
    await session.run('raftkv member add 4 --learner -c all.json', /Node 4 is a learner and has caught up/);
  },
  'member promote': (session) => session.run('raftkv member promote 4', /Node 4 is a voter/),
  async 'member update'(session) {
    await session.stop(session.started(joinLine(4)));
    const { clientPort, peerPort, adminPort } = session.node(6);
    const address = `--host 127.0.0.1 --client-port ${clientPort} --peer-port ${peerPort} --admin-port ${adminPort}`;
    await session.run(`raftkv member update 4 ${address}`, new RegExp(`peer address 127.0.0.1:${peerPort}`));
  },
  async 'member replace'(session) {
    session.start(joinLine(5));
    await session.run('raftkv member replace 4 5 -c all.json', /Node 5 is a voter and replaced node 4/);
  },
  'member list': (session) => session.run('raftkv member list', /voters 1, 2, 3, 5 /),
  async 'member remove'(session) {
    await session.run('raftkv member remove 5', /Node 5 is no longer a member/);
    await session.succeeds(session.started(joinLine(5)));
  },
  async 'log verify'(session) {
    await session.stop(session.started('raftkv spawn'));
    await session.run('raftkv log verify data/node-1', /intact/);
  },
  'log dump': (session) => session.run('raftkv log dump data/node-1', /greeting/),
  async recover(session) {
    session.configure('cluster.json', [1]);
    const recover = session.start(`raftkv recover --force-new-cluster --id 1${session.isTerminal ? '' : ' --yes'}`);
    if (session.isTerminal) {
      await recover.waitFor(/Type "yes"/);
      recover.type('yes\n');
    }
    await session.succeeds(recover);
    const survivor = await session.spawn('raftkv spawn');
    await session.run('raftkv cli get greeting', /^hello/);
    await session.stop(survivor);
  },
  man: (session) => session.run('raftkv man', /^\.TH /m),
  completion: (session) => session.run('raftkv completion bash', /^complete .*raftkv/m),
};

/** The scripts that users run in a clone. `npm start` is in test/cluster/quick-start.runtimes.test.ts. */
const SCRIPTS: Steps = {
  async dev(session) {
    const dev = await session.spawn(`npm run dev --prefix ${root} -- spawn -c ${session.path('cluster.json')}`);
    await session.run('raftkv cli get greeting', /^hello/);
    dev.interrupt();
    await dev.waitFor(/all nodes stopped(?!,)/);
    await dev.exited();
  },
  async learn(session) {
    // The script writes to build/ and opens a browser, so it gets a clone made of links, and a stub for the browser.
    mkdirSync(session.path('clone'));
    for (const name of readdirSync(root))
      if (name !== 'build') symlinkSync(join(root, name), session.path(`clone/${name}`));
    session.write('opened', '');
    for (const opener of ['xdg-open', 'open']) session.write(opener, '#!/bin/sh\nprintf %s "$1" > ../opened\n', 0o700);
    const output = await session.run('npm run learn --prefix clone', /Raft lessons: file:/);
    const url = await until('the browser to open', async () => session.read('opened') || undefined);
    expect(output).toContain(url);
    expect(readFileSync(new URL(url), 'utf8')).toContain('<script');
  },
};

function commandNames({ commands }: Command): string[] {
  return commands.flatMap((each) =>
    each.commands.length === 0 ? [each.name()] : commandNames(each).map((name) => `${each.name()} ${name}`),
  );
}

let project: string;
beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'raftkv-installed-'));
  const pack = ['pack', '--ignore-scripts', '--silent', '--pack-destination', project];
  const { stdout } = await promisify(execFile)('npm', pack, { cwd: root });
  writeFileSync(join(project, 'package.json'), '{}');
  // Without --legacy-peer-deps, npm 11 needs a registry to look up the optional peer dependencies.
  const install = ['install', '--offline', '--legacy-peer-deps', '--no-audit', '--no-fund', `./${stdout.trim()}`];
  await promisify(execFile)('npm', install, { cwd: project });
});
afterAll(() => rmSync(project, { recursive: true, maxRetries: 5 }));

it('has a step for every command', () => {
  expect(Object.keys(COMMANDS).sort()).toEqual(commandNames(createProgram()).sort());
});

/** Runs each step as a test, in the session that `open` returns. It returns null if this machine cannot have one. */
function runSteps(open: (ports: PortBlock) => Promise<Session | null>, scripts: Steps): void {
  let session: Session | null;
  let ports: PortBlock;
  beforeAll(async () => {
    ports = await reservePorts(NODE_COUNT * PORTS_PER_NODE);
    session = await open(ports);
  });
  afterAll(() => (session ? session.close() : ports.release()));

  let hasFailed = false;
  beforeEach(({ skip, onTestFailed }) => {
    skip(session === null, 'npm could not install the package manager');
    skip(hasFailed, 'an earlier step failed');
    onTestFailed(() => {
      hasFailed = true;
    });
  });

  it.each(Object.entries(COMMANDS))('raftkv %s works', async (_, step) => void (session && (await step(session))));
  it.each(Object.entries(scripts))('npm run %s works', async (_, step) => void (session && (await step(session))));
}

for (const isTerminal of [true, false]) {
  describe.skipIf(isTerminal && !HAS_TERMINAL)(isTerminal ? 'in a terminal' : 'piped', () => {
    runSteps(async (ports) => new Session(isTerminal, ports, join(project, 'node_modules/.bin')), SCRIPTS);
  });
}

describe("under Yarn's Plug'n'Play", () => {
  runSteps(async (ports) => {
    const folder = mkdtempSync(join(project, 'yarn-'));
    const yarn = await installWithYarn(folder);
    if (yarn === null) return null;
    // This starts the command as `yarn raftkv` does, but without a process in between that would get the signals.
    const [nodeOptions, script] = [await yarn('node', '-p', 'process.env.NODE_OPTIONS'), await yarn('bin', 'raftkv')];
    const command = `NODE_OPTIONS=${shellQuote(nodeOptions.trim())} exec node ${shellQuote(script.trim())} "$@"`;
    writeFileSync(join(folder, 'raftkv'), `#!/bin/sh\n${command}\n`, { mode: 0o700 });
    return new Session(false, ports, folder);
  }, {});
});

import { isAscii } from 'node:buffer';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { serveStore } from '../support/client-port.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { platformHas } from '../support/platform.ts';

/**
 * Tests the built CLI as users run it; `npm test` builds it first. Behavior shared by many commands is tested in
 * process.
 */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-main-'));
});
afterAll(() => rmSync(folder, { recursive: true }));

function raftkv(args: string[], environment: NodeJS.ProcessEnv = {}) {
  return new Promise<{ code: number; stdout: string; stderr: string }>((resolveRun) => {
    const options = { cwd: folder, env: { ...process.env, ...environment } };
    execFile(process.execPath, [BIN, ...args], options, (error, stdout, stderr) => {
      resolveRun({ code: error === null ? 0 : Number(error.code), stdout, stderr });
    });
  });
}

/** The error that a command prints if its configuration file does not exist. */
function missing(file: string, path: string): string {
  const remedy = 'Pass the file with --config or RAFTKV_CONFIG, or create one with `raftkv init`.';
  return `raftkv: ${file} does not exist${file === path ? '' : ` (${path})`}\n${remedy}\n(CONFIG_NOT_FOUND)\n`;
}

it('records its source files, for profiles and stack traces', () => {
  const dist = resolve(import.meta.dirname, '../../dist');
  for (const file of ['node.cjs', 'library.js', 'adapters/keyv.js']) {
    const { sources } = JSON.parse(readFileSync(join(dist, `${file}.map`), 'utf8')) as { sources: string[] };
    const own = sources.filter((source) => /^[./]+src\//.test(source));
    expect(own.length, file).toBeGreaterThan(0);
    expect(own.filter((source) => !existsSync(resolve(dist, file, '..', source)))).toEqual([]);
  }
});

it('runs a node in strict mode, with constants and classes that V8 can treat as immutable', () => {
  const program = readFileSync(resolve(import.meta.dirname, '../../dist/node.cjs'), 'latin1');
  expect(program).toMatch(/^'use strict';/);
  // esbuild wraps every module reachable from an `import()` in a function that assigns to variables.
  const modules = program.split(/^\/\/ build\//m).slice(1);
  const deferred = modules.filter((code) => /^var init_\w+ = __esm\(\{\n {2}"build\//m.test(code));
  const names = deferred.map((code) => code.slice(0, code.indexOf('\n')));
  expect(names).toContain('config/tls-files.js');
  expect(names.filter((name) => /^(kv|raft|replica|storage|transport|memcached|server\/clients)\//.test(name))).toEqual(
    [],
  );
});

it("keeps a node's program in ASCII, which V8 stores in one byte per character", () => {
  expect(isAscii(readFileSync(resolve(import.meta.dirname, '../../dist/node.cjs')))).toBe(true);
});

it("loads a node's program without locale data", async () => {
  const preload = join(folder, 'without-intl.cjs');
  writeFileSync(preload, 'delete globalThis.Intl;');
  const result = await raftkv(['node', '--help'], { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` });
  expect(result).toMatchObject({ code: 0, stderr: '' });
});

describe('the help', () => {
  it('lists every command under a task, starting with those for a new user', async () => {
    const { stdout } = await runCommandInProcess(['--help']);
    expect(stdout).toMatch(/for command\n\nGet started:\n {2}spawn /);
    expect(stdout).not.toContain('Commands:');
    expect(stdout.split('\n').filter((line) => line.length > 80)).toEqual([]);
  });

  it.each([
    [[], ['spawn', 'node', 'status', 'Exit codes: 0 success, 1 failure, 2 usage error']],
    [['spawn'], ['--config', '--data-dir', '--log-level', '$ raftkv spawn --config examples/five-nodes.json']],
    [['node'], ['--id <number>', 'RAFTKV_ID', '$ raftkv node --id 1']],
    [['init'], ['--nodes <number>', '--hosts <names>', '--tls', '$ raftkv init --nodes 5 && raftkv spawn']],
    [['node'], ['--join', '$ raftkv node --id 4 --join']],
    [['node'], ['--id-from-hostname', '3 on db-3']],
    [['member'], ['list', 'add', 'replace', 'remove', 'promote', '$ raftkv member replace 2 5 --host']],
    [
      ['member', 'add'],
      ['--learner', '--no-wait', '--node <id>', '--client-port <port>', '--json'],
    ],
    [
      ['log', 'dump'],
      ['--from <index>', '$ raftkv log dump data/node-1'],
    ],
    [['log', 'verify'], ['Exits with 0 if all files are intact']],
    [['snapshot'], ['save', 'restore', 'inspect']],
    [
      ['snapshot', 'restore'],
      ['--id <number>', 'backup.snapshot'],
    ],
    [['recover'], ['--force-new-cluster', '--yes', 'raftkv recover --force-new-cluster --id 1']],
    [['cli'], ['--ttl <seconds>', '--file <path>', '$ raftkv cli set a hello --ttl 60']],
    [['bench'], ['--rate <number>', '--mix <list>', 'get=9,set=1', '$ raftkv bench --server 127.0.0.1:11211']],
    [['status'], ['--json', 'RAFTKV_CONFIG', '$ raftkv status --json | jq .leader']],
  ])('%j prints help with examples', async (command, parts) => {
    const { code, stdout, stderr } = await runCommandInProcess([...command, '--help']);
    expect([code, stderr]).toEqual([0, '']);
    for (const part of parts) expect(stdout).toContain(part);
    expect(stdout).not.toContain('default: false');
  });
});

describe('a command whose output pipe is closed early', () => {
  it('still fails if its result is a failure', async () => {
    const directory = mkdtempSync(join(folder, 'corrupt-'));
    writeFileSync(join(directory, 'meta'), 'corrupt');
    const child = spawn(process.execPath, [BIN, 'log', 'verify', directory]);
    child.stdout.destroy();
    const [[code], complaints] = await Promise.all([once(child, 'exit'), text(child.stderr)]);
    expect([code, complaints]).toEqual([1, '']);
  });

  it.each([
    ['exits without an error once its work is done', 1, [0, '']],
    ['fails if commands of its script were not run', 5, [76, expect.stringContaining('OUTPUT_CLOSED')]],
  ])('%s', async (_name, commands, expected) => {
    const { port: clientPort } = await serveStore({}, undefined, { cluster: 'demo' });
    const node = { id: 1, host: '127.0.0.1', clientPort, peerPort: 1, adminPort: 2 };
    const file = join(folder, 'unread.json');
    writeFileSync(file, JSON.stringify({ cluster: 'demo', nodes: [node] }));
    const child = spawn(process.execPath, [BIN, 'cli', '--config', file]);
    child.stdout.destroy();
    child.stdin.end('set a x\n'.repeat(commands));
    const [[code], complaints] = await Promise.all([once(child, 'exit'), text(child.stderr)]);
    expect([code, complaints]).toEqual(expected);
  });
});

describe('a command whose output disk is full', () => {
  it.runIf(platformHas('/dev/full'))('fails because its output is incomplete', async () => {
    const full = openSync('/dev/full', 'w');
    const child = spawn(process.execPath, [BIN, 'init', '--out', 'full.json'], {
      cwd: folder,
      stdio: ['ignore', full, 'pipe'],
    });
    const [[code], complaints] = await Promise.all([once(child, 'exit'), text(child.stderr as Readable)]);
    closeSync(full);
    expect([code, complaints]).toEqual([1, 'raftkv: the disk of the output is full\nFree disk space.\n(DISK_FULL)\n']);
  });
});

describe('an invalid command line', () => {
  it.each<[args: string[], message: string]>([
    [[], 'Usage: raftkv'],
    [['nod'], "unknown command 'nod'"],
    [['spawn', '--confg', 'x'], "unknown option '--confg'"],
    [['spawn', 'x'], 'too many arguments'],
    [['init', '--nodes', '3', '--hosts', 'a'], 'cannot be used with'],
    [['node'], "required option '--id <number>' not specified"],
    [['node', '--id', 'one'], 'It must be a positive integer.'],
    [['member'], 'Usage: raftkv member'],
    [['member', 'add'], "missing required argument 'id'"],
    [['member', 'replace', '1'], "missing required argument 'new'"],
    [['member', 'add', '4', '--peer-port', '70000'], 'It must be an integer from 1 to 65535.'],
    [['log', 'dump', 'x', '--from', '9', '--to', '5'], '--from (9) is greater than --to (5)'],
    [['log', 'dump', 'x', '--from', '0'], 'It must be an integer from 1 to '],
    [['recover', '--force-new-cluster'], "required option '--id <number>' not specified"],
    [['bench', '--mix', 'get=9,put=1'], '"put=1" is not of the form operation=weight, such as get=9'],
    [['bench', '--seconds', '0'], 'It must be an integer from 1 to 86400.'],
    [['spawn', '--log-level', 'loud'], 'Allowed choices are debug, info, warn, error.'],
  ])('rejects %j as a usage error with exit code 2', async (args, message) => {
    const { code, stdout, stderr } = await runCommandInProcess(args);
    expect([code, stdout]).toEqual([2, '']);
    expect(stderr).toContain(message);
    expect(stderr).not.toMatch(/^\s+at /m);
  });

  it.each(['member list', 'snapshot save x', 'snapshot restore x', 'recover --id 1'])(
    '%s names the missing file and suggests a remedy',
    async (command) => {
      const file = join(folder, 'none.json');
      const { code, stderr } = await runCommandInProcess([...command.split(' '), '--config', file]);
      expect([code, stderr]).toEqual([1, missing(file, file)]);
    },
  );
});

describe.concurrent('raftkv', () => {
  it('rejects an unknown command as a usage error with exit code 2', async () => {
    const { code, stdout, stderr } = await raftkv(['nod']);
    expect([code, stdout]).toEqual([2, '']);
    expect(stderr).toContain("unknown command 'nod'");
  });

  it('prints its version, and the commit if it was built from one', async () => {
    const stdout = expect.stringMatching(/^\d+\.\d+\.\d+(-[\w.]+)?( \([0-9a-f]{12}(-dirty)?\))?\n$/);
    expect(await raftkv(['--version'])).toMatchObject({ code: 0, stdout });
  });

  it('creates a configuration without machine-specific paths', async () => {
    expect(await raftkv(['init', '--out', 'new.json'])).toMatchObject({ code: 0 });
    const { $schema } = JSON.parse(readFileSync(join(folder, 'new.json'), 'utf8'));
    expect($schema).toBeUndefined();
  });

  it.each(['spawn', 'status', 'node --id 1'])(
    '%s names the missing file and suggests a remedy',
    { tags: 'long' },
    async (command) => {
      const { code, stderr } = await raftkv([...command.split(' '), '--config', 'none.json']);
      expect([code, stderr]).toEqual([1, missing('none.json', join(folder, 'none.json'))]);
    },
  );

  it('lists the errors in the configuration that RAFTKV_CONFIG names', async () => {
    writeFileSync(join(folder, 'bad.json'), '{"cluster":"demo","nodes":[]}');
    const { code, stderr } = await raftkv(['spawn'], { RAFTKV_CONFIG: 'bad.json', RAFTKV_DATA_DIR: '' });
    expect(code).toBe(1);
    expect(stderr).toBe(
      'raftkv: bad.json: the configuration has 2 problems\n' +
        '  RAFTKV_DATA_DIR (dataDir): must be the path of a directory, not ""\n' +
        '  nodes: must name at least one node, not []\n' +
        'Correct these settings and start again.\n(CONFIG_INVALID)\n',
    );
  });

  it("lists the cluster's nodes when given an unknown id", async () => {
    const node = { host: '127.0.0.1', clientPort: 1, peerPort: 2, adminPort: 3 };
    writeFileSync(join(folder, 'one.json'), JSON.stringify({ cluster: 'demo', nodes: [{ id: 4, ...node }] }));
    const { code, stderr } = await raftkv(['node', '--id', '5', '--config', 'one.json']);
    expect([code, stderr]).toEqual([2, 'raftkv: cluster demo has no node 5; it has 4\n']);
  });
});

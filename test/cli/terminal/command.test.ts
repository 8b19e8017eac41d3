import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { parseRequest } from '../../../src/cli/commands/cli/words.ts';
import { createProgram } from '../../../src/cli/program.ts';
import { runCommandLine } from '../../../src/cli/run.ts';
import type { Command } from '../../../src/cli/terminal/command.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { platformHas } from '../../support/platform.ts';

let home: string;
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'raftkv-command-'));
  for (const name of ['HOME', 'USERPROFILE']) vi.stubEnv(name, home);
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(home, { recursive: true });
});

function captureErrors(): () => string {
  const write = vi.spyOn(process.stderr, 'write').mockClear().mockReturnValue(true);
  return () => write.mock.calls.map(([text]) => text).join('');
}

/** Parses a command line without running the command. */
async function parse(line: string, ...more: string[]) {
  const leaves = (command: Command): Command[] =>
    command.commands.length === 0 ? [command] : command.commands.flatMap(leaves);
  const program = createProgram();
  let parsed = {};
  for (const command of leaves(program))
    command.action(() => {
      parsed = { ...command.opts(), args: command.processedArgs };
    });
  const errors = captureErrors();
  const code = await runCommandLine(program, [...line.split(' '), ...more]);
  return { code, parsed, stderr: errors() };
}

describe('a repeated option', () => {
  it.each([
    ['init --hosts a --hosts b,c', { hosts: ['a', 'b', 'c'] }],
    ['bench --mix get=1 --mix set=2', { mix: [{ operation: 'get' }, { operation: 'set' }] }],
    ['bench --server a:1,b:2 --server c:3', { server: ['a:1', 'b:2', 'c:3'] }],
    ['undo --session 1,2 --session 3', { session: [1, 2, 3] }],
    ['undo --prefix a --prefix a', { prefix: 'a' }],
  ])('loses nothing in %s', async (line, parsed) => {
    expect(await parse(line)).toMatchObject({ code: null, parsed, stderr: '' });
  });

  it.each([
    ['status -c a --config=b', '--config takes one value, but got "a" and "b"'],
    ['bundle --add a --add b', '--add takes one value'],
    ['changes --user a --user b', '--user takes one value'],
    ['undo --prefix a --prefix b', '--prefix takes one value'],
    ['node --id 1 --id 2', '--id takes one value'],
    ['status --wait 5 --wait', '--wait takes one value'],
    ['init --http --no-http', '--http cannot be used with --no-http'],
    ['init --no-http --http', '--http cannot be used with --no-http'],
  ])('is rejected in %s', async (line, problem) => {
    expect(await parse(line)).toEqual({ code: 2, parsed: {}, stderr: expect.stringContaining(problem) });
  });

  it('does not produce an export that lacks one of the prefixes', async () => {
    const result = await runCommandInProcess(['export', join(home, 'out'), '--prefix', 'a', '--prefix', 'b']);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('--prefix takes one value') });
  });

  it('is rejected in the shell too, unless the values are the same', () => {
    expect(() => parseRequest('set a b --ttl 1 --ttl 2')).toThrow('--ttl takes one value, but got "1" and "2"');
    expect(parseRequest('set a b --ttl 2 --ttl 2').ttlSeconds).toBe(2);
  });
});

describe('an option that cannot be honored', () => {
  it.each([
    ['bench --server a:1 --config c.json', '--config'],
    ['certs --drop-old-authority --days 5', '--days'],
    ['slowlog --clients --limit 5', '--limit'],
    ['cli get a --stop-signal QUIT', '--stop-signal'],
  ])('is rejected in %s', async (line, flag) => {
    expect(await parse(line)).toEqual({
      code: 2,
      parsed: {},
      stderr: expect.stringContaining(`${flag} cannot be used`),
    });
  });

  it('may come from a variable, which other commands need', async () => {
    vi.stubEnv('RAFTKV_CONFIG', 'c.json');
    expect(await parse('bench --server a:1')).toMatchObject({ code: null, stderr: '' });
  });
});

describe('a path on the command line', () => {
  it('may start with the home directory, unlike other values', async () => {
    expect((await parse('export ~/out --config=~/c --archive $HOME/a --prefix ~/p')).parsed).toMatchObject({
      args: [`${home}/out`],
      config: `${home}/c`,
      archive: `${home}/a`,
      prefix: '~/p',
    });
    writeFileSync(join(home, 'value'), 'hello');
    expect(String(parseRequest('set a --file ~/value').fileValue)).toBe('hello');
  });

  it('is rejected if it is empty', async () => {
    expect(await parse('archive run --archive=')).toMatchObject({ code: 2, stderr: expect.stringContaining('empty') });
  });

  it('is shown if a space has split it', async () => {
    expect((await parse('spawn --data-dir My Data')).stderr).toContain('"Data" is unexpected');
  });
});

describe("an option's variable", () => {
  it('may have quotes, padding and the home directory', async () => {
    vi.stubEnv('RAFTKV_ID', '"2"\r');
    vi.stubEnv('RAFTKV_CONFIG', "'~/c.json' ");
    expect((await parse('node')).parsed).toMatchObject({ id: 2, config: `${home}/c.json` });
  });

  it.each(['', '~/missing.json'])('is named in the error if it is %j', async (value) => {
    vi.stubEnv('RAFTKV_CONFIG', value);
    const { stderr } = await runCommandInProcess(['permissions', 'check']);
    expect(stderr).toMatch(/from env 'RAFTKV_CONFIG'|RAFTKV_CONFIG is set to "~\/missing.json"/);
  });
});

describe('an invalid value', () => {
  it.each([
    ['init --cluster a/b --hosts a --out ~/c.json', '--cluster (cluster): must be'],
    ['bench --server http://a:1 --config ~/c.json', "'--server <host:port>' argument 'http://a:1'"],
    ['member add 4 --host me@a --config ~/c.json', "'--host <name>' argument 'me@a'"],
  ])('is reported with its flag in %s', async (line, problem) => {
    expect((await runCommandInProcess(line.split(' '))).stderr).toContain(problem);
    expect(readdirSync(home)).toEqual([]);
  });
});

describe('a list of hosts', () => {
  it.each(['a, b.test., [fd00::1]', 'a b.test fd00::1', 'a,b.test,fd00::1,', 'a\r\nb.test\r\nfd00::1\r\n'])(
    'may be written as %j',
    async (hosts) => {
      expect((await parse('init --hosts', hosts)).parsed).toMatchObject({ hosts: ['a', 'b.test', 'fd00::1'] });
    },
  );

  it.each([
    ['a,ubuntu@b', '"ubuntu@b" must be a host name or an IP address without a user (set the SSH user in'],
    ['a,b:22', 'without a port'],
    ['a,-b', '"-b" must be a host name'],
    ['a,0.0.0.0', '"0.0.0.0" must be an address at which other machines can reach'],
    ['a,,c', 'has an empty item'],
    ['a,b,A.', 'names the machine A a second time'],
  ])('is rejected, naming the flag, for %s', async (hosts, problem) => {
    const { code, stderr } = await parse('init --hosts', hosts);
    expect(code).toBe(2);
    expect(stderr).toContain(`'--hosts <names>' argument '${hosts}'`);
    expect(stderr).toContain(problem);
  });
});

describe.runIf(platformHas('file modes'))('a production machine', { tags: 'long' }, () => {
  const shop = (...parts: string[]) => join(home, 'shop', ...parts);
  const init = (line: string) => runCommandInProcess(['init', '--production', '--out', shop(), ...line.split(' ')]);
  const bundle = (...args: string[]) => runCommandInProcess(['bundle', '--config', shop('cluster.json'), ...args]);
  const hosts = () => loadConfig({ file: shop('cluster.json'), environment: {} }).config.nodes.map(({ host }) => host);

  it('gets one bundle, however it is spelled', async () => {
    expect(await init('--hosts DB-1 --hosts DB-2 --hosts DB-3 --archiver db-3.')).toMatchObject({ stderr: '' });
    expect(readdirSync(shop('machines')).sort()).toEqual(['DB-1', 'DB-2', 'DB-3']);
    expect(readFileSync(shop('machines/DB-3/units'), 'utf8')).toBe('raftkv@3\nraftkv-archiver\n');
    for (const change of ['--add db-1', '--add db-1.example.test', '--archiver db-2.example.test', '--remove db-3'])
      expect((await bundle(...change.split(' '))).code, change).toBe(2);
    await bundle('--remove', 'db-1');
    expect(hosts()).toEqual(['DB-2', 'DB-3']);
  });

  it('loses the second bundle that an earlier version wrote, or gets a warning', async () => {
    await init('--hosts DB-1');
    const setArchiver = (archiver: string) => writeFileSync(shop('bundle.json'), JSON.stringify({ id: 'x', archiver }));
    setArchiver('db-1');
    mkdirSync(shop('machines/db-1'), { recursive: true });
    await bundle();
    expect(readdirSync(shop('machines'))).toEqual(['DB-1']);
    setArchiver('db-1.example.test');
    expect((await bundle()).stderr).toContain('archiver in bundle.json: db-1.example.test and DB-1 look like one');
  });

  it.each([
    ['--hosts a,b,c --archiver c.example.test', '--archiver: c.example.test and c look like one machine'],
    ['--hosts a,b,a.example.test', '--hosts: a and a.example.test look like one machine'],
    ['--hosts fe80::1%eth0', '--hosts: fe80::1%eth0 has an IPv6 zone'],
  ])('is rejected in %s', async (line, problem) => {
    expect(await init(line)).toMatchObject({ code: 2, stderr: expect.stringContaining(problem) });
    expect(existsSync(shop())).toBe(false);
  });

  it('gets a warning if only it can reach itself', async () => {
    expect(await init('--hosts localhost')).toMatchObject({ code: 0, stderr: expect.stringContaining('cannot reach') });
  });
});

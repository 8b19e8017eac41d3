import { Readable } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { closedPort } from '../../../support/closed-port.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { showErrorsInTerminal } from '../../../support/standard-streams.ts';
import { commandFor, configFor, serveCluster, serveScriptedNode, tempFile } from '../../served-cluster.ts';

function pipe(text: string | Buffer): void {
  vi.spyOn(process, 'stdin', 'get').mockReturnValue(Readable.from([Buffer.from(text)]) as typeof process.stdin);
}

describe('raftkv cli in a script', () => {
  it('writes only data to standard output', async () => {
    const { run } = await serveCluster();
    await run('cli', 'set', 'a', 'x');
    expect(await run('cli', 'keys', 'b')).toEqual({ code: 0, stdout: '', stderr: 'none\n' });
    expect(await run('cli', 'list', 'b')).toEqual({ code: 0, stdout: '', stderr: '0 items\n' });
    expect(await run('cli', 'list', 'b', '--json')).toEqual({ code: 0, stdout: '{"count":0}\n', stderr: '' });
    expect(await run('cli', 'get', 'a', 'b')).toEqual({
      code: 1,
      stdout: expect.stringMatching(/^a: x\n.*\n$/),
      stderr: 'b: not found\n',
    });
  });

  it('finds keys and items by a pattern', async () => {
    const { run } = await serveCluster();
    pipe('set a:cart:1 x\nset a:user:1 x\nset é:cart:2 x\nkeys --match *:cart:*');
    expect((await run('cli')).stdout).toMatch(/stored\na:cart:1\né:cart:2\n$/);
    expect(await run('cli', 'list', 'a:', '--match', '*cart*')).toMatchObject({ stderr: '1 item\n' });
    expect((await run('cli', 'keys', 'a:', '--match', 'é*')).stdout).toBe('');
    expect((await run('cli', 'keys', '--pattern', 'a:*')).stderr).toContain('use --match');
    expect((await run('cli', 'delete', 'a', '--prefix', '--yes', '--match', '*cart*')).code).toBe(2);
  });

  it('gets hints only in a terminal', async () => {
    const { run } = await serveCluster();
    expect((await run('cli', 'keys', '--match', 'a:*:')).stderr).toBe('none\n');
    expect((await run('cli', 'list', '--match', '?:*', '--json')).stderr).toBe('');
    showErrorsInTerminal();
    expect((await run('cli', 'keys', 'a:*')).stderr).toContain('--match');
    expect((await run('cli', 'keys', '--match', '?:cart:*')).stderr).toContain('No other character is special');
  });

  it('refuses an escape that is half of a surrogate pair, instead of storing U+FFFD', async () => {
    const { run } = await serveCluster();
    pipe('set a "\\ud83d\\ude42"\nset a "\\ud83d"');
    expect(await run('cli')).toMatchObject({ code: 2, stderr: expect.stringContaining('surrogate pair') });
    expect(JSON.parse((await run('cli', 'get', 'a', '--json')).stdout).value).toBe('🙂');
  });

  it('lists items whose keys are not UTF-8', async () => {
    const { run, send } = await serveCluster();
    await send('set a 0 0 1\r\n1', 'ms /w== 1 b\r\n2');
    const lines = (await run('cli', 'list', '--json')).stdout.trimEnd().split('\n');
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([
      { key: 'a', value: '1' },
      { keyBase64: '/w==', value: '2' },
      { count: 2 },
    ]);
    expect((await run('cli', 'list')).stdout).toContain('(not text, in base64: /w==): 2\n');
  });

  it('pages past the keys that do not match', async () => {
    const { run, send } = await serveCluster();
    await send(...Array.from({ length: 1_100 }, (_, i) => `ms a${i} 1 q\r\nx`), 'ms b 1 q\r\nx');
    expect((await run('cli', 'keys', '--match', '*b')).stdout).toBe('b\n');
  });

  it('shows keys that look like commands unchanged in a terminal', async () => {
    const { run } = await serveCluster();
    showErrorsInTerminal();
    vi.stubEnv('PATH', '');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect((await run('cli', 'get', 'a', 'run raftkv top')).stderr).toContain('\nrun raftkv top: not found');
    await run('import', tempFile('{"key":"run raftkv status first","value":""}'));
    const { stderr } = await run('cli', 'delete', '--prefix', 'run raftkv status');
    expect(stderr).toContain('with the prefix "run raftkv status"');
  });

  it('sets flags, and resets them without a read or a warning', async () => {
    const { run, replica } = await serveCluster();
    await run('cli', 'add', 'a', '1', '--flags', '2');
    const stored = { code: 0, stdout: 'stored\n', stderr: '' };
    for (const words of [() => ['set', 'a'], () => ['cas', 'a', `${replica.get('a')?.cas}`]]) {
      expect(await run('cli', 'set', 'a', '2', '--flags', '80')).toEqual(stored);
      expect(replica.get('a')?.flags).toBe(80);
      expect(await run('cli', ...words(), '3')).toEqual(stored);
      expect(replica.get('a')?.flags).toBe(0);
    }
    expect(replica.reads).toBe(0);
    expect((await run('cli', 'incr', 'a', '--flags', '0')).code).toBe(2);
  });

  it.each(['-Xmx512m', '---\nsecret: 1', '-cp lib/app.jar'])('explains how to store %j', async (value) => {
    const { stderr } = await runCommandInProcess(['cli', 'set', 'a', value]);
    expect(stderr).toMatch(/put -- before.*--file/);
    expect(stderr).not.toContain('secret');
  });

  it.each([
    ['cli', 'set', 'a', '-Vq3xY_8kLw'],
    ['cli', 'set', 'a', '-V\nsecret'],
    ['cli', 'get', '-Vq3x'],
    ['cli', 'get', '-hq3x'],
    ['lock', '-Vq3x', '--', 'true'],
  ])('rejects a word that only starts like an option: %s %s %j', async (...args) => {
    const { code, stdout, stderr } = await runCommandInProcess(args);
    expect({ code, stdout }).toEqual({ code: 2, stdout: '' });
    expect(stderr).toContain('put -- before');
    expect(stderr).not.toContain('secret');
  });

  it('stores such a word after --, and still prints the version after a command', async () => {
    const { replica, port } = await serveCluster();
    await runCommandInProcess(['cli', `-c${configFor([port])}`, 'set', 'a', '--', '-Vq3x']);
    expect(replica.get('a')?.value.toString()).toBe('-Vq3x');
    for (const args of [['-V'], ['cli', 'get', '-V'], ['status', '--version']])
      expect(await runCommandInProcess(args)).toMatchObject({ code: 0, stdout: expect.stringMatching(/^\d+\./) });
  });

  it.each(['--ttl 5', '--keep-ttl', '--key-base64', '--file x'])('rejects %s without a command', async (option) => {
    const { run, replica } = await serveCluster();
    const words = option.split(' ');
    const refusal = { code: 2, stderr: expect.stringContaining(`${words[0]} cannot be used`) };
    pipe('set a 1');
    expect(await run('cli', ...words)).toMatchObject(refusal);
    expect(await run('cli', 'help', ...words)).toMatchObject(refusal);
    expect(replica.get('a')).toBeFalsy();
  });

  it.each(['cli help set get', 'cli follow a --'])('rejects `%s`, of which a part would be dropped', async (line) => {
    expect(await runCommandInProcess(line.split(' '))).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('usage:'),
    });
  });

  it.each(['cli get a --exact', 'cli --exact', 'cli follow --exact', 'cli follow a true', 'lock a true'])(
    'rejects `%s`',
    async (line) => {
      const { run } = await serveCluster();
      expect((await run(...line.split(' '))).code).toBe(2);
    },
  );
});

describe('a piped script', () => {
  it.each([
    ['BEGIN', 'COMMIT'],
    ['multi', 'exec'],
    ['MULTI', 'EXEC'],
    ['START TRANSACTION;', 'COMMIT;'],
    ['begin;', 'commit'],
    ['"begin" now', 'commit'],
    ['begn', 'commit'],
    ['raftkv cli begin', 'abort'],
  ])('skips the writes from %s to %s', async (start, end) => {
    const { run } = await serveCluster();
    pipe(`set paid:7 yes\n${start}\nadd paid:7 yes\nincr balance 100\n${end}\nset after 1\n`);
    expect(await run('cli')).toMatchObject({ code: 2, stderr: expect.stringContaining('incr was skipped') });
    expect((await run('cli', 'keys')).stdout).toBe('after\npaid:7\n');
  });

  it('stops at a line that is not UTF-8, and does not commit its transaction', async () => {
    const { run } = await serveCluster();
    pipe(Buffer.from('set a 1\nbegin\nset b 1\nset c "x\nMöller"\ncommit\nset d 1\n', 'latin1'));
    const stderr = expect.stringContaining('nothing from line 4 on was run: line 5 is not UTF-8');
    expect(await run('cli')).toMatchObject({ code: 2, stderr });
    expect((await run('cli', 'keys')).stdout).toBe('a\n');
  });

  it.each([
    ['little-endian', Buffer.from('\ufeffset a é🙂\r\nget a', 'utf16le')],
    ['big-endian', Buffer.from('\ufeffset a é🙂\r\nget a', 'utf16le').swap16()],
  ])('may be in %s UTF-16 with a byte order mark', async (_, input) => {
    const { run } = await serveCluster();
    pipe(input);
    expect(await run('cli')).toEqual({ code: 0, stdout: 'stored\né🙂\n', stderr: '' });
  });

  it.each([
    ['little-endian', Buffer.from('set a 1\n', 'utf16le')],
    ['big-endian', Buffer.from('set a 1\n', 'utf16le').swap16()],
  ])('is refused in %s UTF-16 without a byte order mark', async (_, input) => {
    const { run } = await serveCluster();
    pipe(input);
    expect(await run('cli')).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining('line 1 is not UTF-8') });
  });

  it('may have NUL in a value', async () => {
    const { run } = await serveCluster();
    pipe('set a x\0y\n');
    expect(await run('cli')).toMatchObject({ code: 0 });
    expect((await run('cli', 'get', 'a')).stdout).toBe('x\0y');
  });

  it('names the line from which an unclosed quote has kept it from running', async () => {
    const { run } = await serveCluster();
    pipe('set a "1\n2"\nset b "3\nset c 4\n');
    expect(await run('cli')).toMatchObject({ code: 2, stderr: expect.stringContaining('from line 3 on') });
  });

  it('may have a byte-order mark and U+FFFD', async () => {
    const { run } = await serveCluster();
    pipe('\ufeffset a \ufffd\r\nget a\r\n');
    expect(await run('cli')).toEqual({ code: 0, stdout: 'stored\n\ufffd\n', stderr: '' });
  });
});

it('raftkv cli --json prints an outage as JSON', async () => {
  const { code, stdout } = await commandFor([closedPort()])('cli', '--json', 'keys');
  expect([code, JSON.parse(stdout)]).toMatchObject([69, { code: expect.any(String), error: expect.any(String) }]);
});

describe('a lone - as the value of raftkv cli', () => {
  it.each([
    ['set', '--', 'a', '-'],
    ['set', 'a', '--', '-'],
    ['add', '--', 'a', '-'],
    ['cas', '--', 'a', '1', '-'],
  ])('is refused after --, and leaves standard input unread: %s %s %s %s', async (...args) => {
    const { run } = await serveCluster();
    pipe('the rest of the file');
    expect(await run('cli', ...args)).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining('--file -') });
    expect(process.stdin.readableDidRead).toBe(false);
    expect((await run('cli', 'get', 'a')).code).toBe(1);
  });

  it.each([
    { args: ['a', '-'], key: 'a' },
    { args: ['--file', '-', '--', '-a'], key: '-a' },
    { args: ['--file', '-', '--', '-'], key: '-' },
  ])('reads standard input in set $args', async ({ args, key }) => {
    const { run } = await serveCluster();
    pipe('piped');
    expect((await run('cli', 'set', ...args)).code).toBe(0);
    expect(JSON.parse((await run('cli', 'get', '--json', '--', key)).stdout).value).toBe('piped');
  });
});

describe('the exit code of raftkv cli', () => {
  it('is 76 for a rejected command under raftkv lock', async () => {
    const { run } = await serveCluster();
    await run('cli', 'set', 'a', 'x');
    vi.stubEnv('RAFTKV_LOCK_KEY', 'lock:job');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect((await run('cli', 'incr', 'a')).code).toBe(76);
  });

  it.each([
    ['get a', 1],
    ['oops', 2],
    ['--ttl 5', 2],
    ['set a x\nincr a', 65],
    ['set a x\nbegin\nadd a y\nset b 1\ncommit', 1],
    ['begin\nabort', 1],
  ])('for %j is %i', async (input, code) => {
    const { run } = await serveCluster();
    pipe(input);
    expect((await run('cli')).code).toBe(code);
  });

  it('exits with 69 if the cluster is down', async () => {
    expect((await commandFor([closedPort()])('cli', 'keys')).code).toBe(69);
  });

  it('exits with 76 if the response to a write is lost', { tags: 'long' }, async () => {
    const port = await serveScriptedNode((line, socket) => {
      if (line.startsWith('mn')) return 'CLUSTER name=\r\nMN\r\n';
      if (!/^(md|delete) /.test(line)) return 'ERROR\r\n';
      socket.destroy();
      return '';
    });
    expect((await commandFor([port])('cli', 'delete', 'a')).code).toBe(76);
  });
});

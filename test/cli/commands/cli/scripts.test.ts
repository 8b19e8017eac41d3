import { Readable } from 'node:stream';
import { describe, expect, it, vi } from 'vitest';
import { closedPort } from '../../../support/closed-port.ts';
import { commandFor, serveCluster, serveScriptedNode } from '../../served-cluster.ts';

function pipe(text: string): void {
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

  it.each(['--ttl 5', '--keep-ttl', '--key-base64', '--file x'])('warns that %s needs a command', async (option) => {
    const { run } = await serveCluster();
    const words = option.split(' ');
    const warning = { code: 0, stderr: expect.stringContaining(`${words[0]} has no effect`) };
    pipe('set a 1');
    expect(await run('cli', ...words)).toMatchObject(warning);
    expect(await run('cli', 'help', ...words)).toMatchObject(warning);
  });

  it.each(['cli get a --exact', 'cli --exact', 'cli follow --exact', 'cli follow a true', 'lock a true'])(
    'rejects `%s`',
    async (line) => {
      const { run } = await serveCluster();
      expect((await run(...line.split(' '))).code).toBe(2);
    },
  );
});

describe('raftkv cli --detailed-exit-codes', () => {
  it.each([
    ['get a', 1, 1],
    ['oops', 1, 2],
    ['set a x\nincr a', 1, 65],
    ['set a x\nbegin\nadd a y\nset b 1\ncommit', 1, 1],
    ['begin\nabort', 0, 1],
  ])('changes the code of %j from %i to %i', async (input, plain, detailed) => {
    const { run } = await serveCluster();
    pipe(input);
    expect((await run('cli')).code).toBe(plain);
    pipe(input);
    expect((await run('cli', '--detailed-exit-codes')).code).toBe(detailed);
  });

  it('exits with 69 if the cluster is down', async () => {
    expect((await commandFor([closedPort()])('cli', '--detailed-exit-codes', 'keys')).code).toBe(69);
  });

  it('exits with 76 if the response to a write is lost', { tags: 'long' }, async () => {
    const port = await serveScriptedNode((line, socket) => {
      if (line.startsWith('mn')) return 'MN\r\n';
      if (!/^(md|delete) /.test(line)) return 'ERROR\r\n';
      socket.destroy();
      return '';
    });
    expect((await commandFor([port])('cli', '--detailed-exit-codes', 'delete', 'a')).code).toBe(76);
  });
});

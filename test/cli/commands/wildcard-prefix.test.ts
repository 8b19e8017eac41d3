import { describe, expect, it } from 'vitest';
import { serveCluster } from '../served-cluster.ts';

describe('a prefix that contains *', () => {
  it.each([
    { args: ['cli', 'keys', 'a:*'], code: 65 },
    { args: ['cli', 'list', 'a:*'], code: 65 },
    { args: ['cli', 'locks', 'a:*'], code: 65 },
    { args: ['cli', 'delete', '--prefix', '--yes', 'a:*'], code: 65 },
    { args: ['cli', 'follow', 'a:*'], code: 65 },
    { args: ['cli', 'follow', 'a:*', '--', 'no-such-command'], code: 65 },
    { args: ['usage', 'a:*'], code: 1 },
  ])('is refused by $args if it selects nothing', async ({ args, code }) => {
    const { run, send } = await serveCluster();
    await send('set a:1 0 0 1\r\nx');
    expect(await run(...args)).toEqual({ code, stdout: '', stderr: expect.stringMatching(/"a:\*".*not a wildcard/) });
    const inTheMiddle = args.map((arg) => arg.replace('a:*', 'a*1'));
    expect(await run(...inTheMiddle)).toEqual({ code, stdout: '', stderr: expect.stringContaining('not a wildcard') });
  });

  it.each([[['cli', 'keys']], [['cli', 'list']], [['cli', 'delete', '--prefix', '--yes']], [['usage']]])(
    'is accepted by %j if a key starts with it',
    async (args) => {
      const { run, send } = await serveCluster();
      await send('set a:*1 0 0 1\r\nx');
      expect((await run(...args, 'a:*')).code).toBe(0);
    },
  );

  it('is accepted as the key of follow --exact', async () => {
    const { run } = await serveCluster();
    expect((await run('cli', 'follow', '--exact', 'a:*', '--', 'no-such-command')).code).toBe(127);
  });
});

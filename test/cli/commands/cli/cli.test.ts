import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { cliCommand } from '../../../../src/cli/commands/cli/cli.ts';
import { serveStore } from '../../../support/client-port.ts';
import { closedPort } from '../../../support/closed-port.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { serveScript } from '../copy/scripted-server.ts';

/** Writes the configuration of a single-node cluster with this client port. */
function writeConfig(clientPort: number): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-cli-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const config = join(folder, 'cluster.json');
  const node = { id: 1, host: '127.0.0.1', clientPort, peerPort: closedPort(), adminPort: closedPort(2) };
  writeFileSync(config, JSON.stringify({ cluster: 'demo', nodes: [node] }));
  return config;
}

describe('raftkv cli', () => {
  it('suggests `raftkv status` when a request could not be executed', async () => {
    const port = await serveScript((line) => {
      if (line.startsWith('stats')) return 'STAT node_id 1\r\nSTAT cluster demo\r\nEND\r\n';
      if (line === 'x') return '';
      if (line.startsWith('mn notice cluster')) return 'CLUSTER name=demo\r\nMN\r\n';
      return line.startsWith('mn') ? 'MN\r\n' : 'SERVER_ERROR disk full: nothing was changed\r\n';
    });
    const config = writeConfig(port);
    await expect(cliCommand(['set', 'a', 'x'], { config, json: false, invocation: {} })).rejects.toMatchObject({
      code: 'NOT_DONE',
      remedy: 'Run `raftkv status` to diagnose the problem.',
    });
  });

  it('fails if a transaction ends without its `commit`', async () => {
    const config = writeConfig((await serveStore({}, undefined, { cluster: 'demo' })).port);
    const { code, stderr } = await runCommandInProcess(['cli', '--config', config, 'begin']);
    expect([code, stderr]).toEqual([1, 'nothing was changed, because the transaction ended without `commit`\n']);
  });
});

describe('raftkv cli keys', () => {
  it('suggests `raftkv status` if the cluster is down', async () => {
    const { code, stderr } = await runCommandInProcess(['cli', 'keys', '--config', writeConfig(await closedPort(1))]);
    expect([code, stderr]).toEqual([69, expect.stringContaining('Run `raftkv status`')]);
    expect(stderr).not.toContain('--from');
  });
});

describe('a raftkv cli transaction', () => {
  /** Runs the lines as standard input, and returns the keys in the store afterward. */
  async function run(...lines: string[]) {
    const { port, replica } = await serveStore({}, undefined, { cluster: 'demo' });
    const input = Readable.from([Buffer.from(lines.join('\n'))]);
    vi.spyOn(process, 'stdin', 'get').mockReturnValue(input as typeof process.stdin);
    const result = await runCommandInProcess(['cli', '--config', writeConfig(port)]);
    return { ...result, keys: [...replica.view.entries()].map(([key]) => key).sort() };
  }

  it.each([
    ['set b Spring sale', 2],
    ['sett b 1', 2],
    ['set b 1 --ttl soon', 2],
    ['set b 1 --unknown', 2],
    ['set b --file /nonexistent/file', 65],
    ['set "a key" 1', 65],
    ['get "a key"', 65],
    ['incr a x', 2],
    ['add a y', 1],
    ['touch a', 2],
    ['begin', 2],
    ['commit now', 2],
  ])('is aborted by the failed line `%s`, and skips the lines up to `commit`', async (line, exitCode) => {
    const { code, stdout, stderr, keys } = await run('begin', 'set a x', line, 'set c 1', 'commit', 'set after 1');
    expect([code, keys]).toEqual([exitCode, ['after']]);
    expect(stdout).not.toContain('committed');
    expect(stderr).toContain('nothing was changed, because a line of the transaction failed');
  });

  it.each(['get none', 'delete none'])('exits with 0 after `%s` only if it commits', async (line) => {
    expect(await run('begin', line, 'set a 1', 'commit')).toMatchObject({ code: 0, keys: ['a'] });
    expect(await run('begin', line, 'set a 1', 'abort')).toMatchObject({ code: 1, keys: [] });
  });

  it('is aborted by an unclosed quote', async () => {
    expect(await run('begin', 'set a 1', 'set b "x', 'set c 1', 'commit')).toMatchObject({ code: 2, keys: [] });
  });

  it.each(['begin now', 'begin --unknown'])('skips its lines if `%s` fails', async (line) => {
    expect(await run(line, 'set a 1', 'commit')).toMatchObject({ code: 2, keys: [] });
  });

  it('does not affect the next transaction, and survives a read that finds nothing', async () => {
    const { keys } = await run('begin', 'oops', 'set a 1', 'abort', 'begin', 'get none', 'set b 1', 'commit');
    expect(keys).toEqual(['b']);
  });
});

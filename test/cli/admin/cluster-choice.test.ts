import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { closedPort } from '../../support/closed-port.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { passwordOf } from '../../support/users.ts';
import { serveScript } from '../commands/copy/scripted-server.ts';
import { configFor, serveCluster } from '../served-cluster.ts';

const original = process.cwd();
let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-choice-'));
  process.chdir(directory);
});
afterEach(() => {
  vi.unstubAllEnvs();
  process.chdir(original);
  rmSync(directory, { recursive: true });
});

const run = (line: string) => runCommandInProcess(line.split(' '));

/** Serves the cluster `shop`, and puts its configuration into the working directory. */
async function serveLocalCluster() {
  const cluster = await serveCluster();
  copyFileSync(configFor([cluster.port]), 'cluster.json');
  return cluster;
}

/** Points RAFTKV_URL at a node that only identifies itself, and returns its address. */
async function serveInEnvironment(name: string, id: string): Promise<string> {
  const port = await serveScript((line) =>
    line === 'stats raftkv' ? `STAT node_id 1\r\nSTAT cluster ${name}\r\nEND\r\n` : `MN ${id}\r\n`,
  );
  vi.stubEnv('RAFTKV_URL', `raftkv://app:secret@127.0.0.1:${port}`);
  return `127.0.0.1:${port}`;
}

describe('if RAFTKV_URL and cluster.json name different clusters', () => {
  it.each([
    ['cli set a 1', 65],
    ['lock a -- true', 65],
    ['usage', 1],
    ['status', 1],
    ['member remove 1', 1],
    ['undo --since 1m', 1],
    ['snapshot save backup', 1],
    ['export --at latest out', 1],
  ])('`%s` stops, and names both', async (line, code) => {
    const { port, replica } = await serveLocalCluster();
    const address = await serveInEnvironment('production', 'abcd');
    const result = await run(line);
    expect(result.stderr).toContain(
      `RAFTKV_URL names cluster production at ${address}, but cluster.json names cluster shop at 127.0.0.1:${port}`,
    );
    expect(result.stderr).not.toContain('secret');
    expect(result.code).toBe(code);
    expect(replica.get('a')).toBeFalsy();
  });

  it('a command stops although they have the same name', async () => {
    await serveLocalCluster();
    await serveInEnvironment('shop', 'other');
    expect(await run('cli set a 1')).toMatchObject({
      code: 65,
      stderr: expect.stringContaining('another cluster shop'),
    });
  });

  it('--config or --url decides', async () => {
    const { port } = await serveLocalCluster();
    await serveInEnvironment('production', 'abcd');
    for (const choice of ['--config cluster.json', `--url raftkv://127.0.0.1:${port}`])
      expect(await run(`cli set a 1 ${choice}`)).toEqual({ code: 0, stdout: 'stored\n', stderr: '' });
  });

  it('commands for local files still work', async () => {
    await serveLocalCluster();
    await serveInEnvironment('production', 'abcd');
    for (const line of ['init -o other.json', 'certs', 'cli help']) expect((await run(line)).code, line).toBe(0);
  });
});

describe('if RAFTKV_URL and cluster.json name the same cluster', () => {
  it.each(['127.0.0.1', 'localhost', 'app:secret@localhost'])('a shared address settles it: %s', async (host) => {
    const { port } = await serveLocalCluster();
    vi.stubEnv('RAFTKV_URL', `raftkv://${host}:${port}`);
    expect(await run('cli set a 1')).toEqual({ code: 0, stdout: 'stored\n', stderr: '' });
  });

  it('the cluster id settles it for another address, such as that of a load balancer', async () => {
    const { send } = await serveLocalCluster();
    const address = await serveInEnvironment('shop', (await send('mn notice')).slice('MN '.length).trim());
    vi.stubEnv('RAFTKV_URL', `raftkv://${address}`);
    expect(await run('cli set a 1')).toEqual({ code: 0, stdout: 'stored\n', stderr: '' });
  });

  it("a command has the rights of the URL's login, and not those of the file's", async () => {
    const { withUsers } = await serveCluster();
    const port = await withUsers({ ops: { write: [''] }, app: { write: ['app:'] } });
    copyFileSync(configFor([port], 'ops'), 'cluster.json');
    vi.stubEnv('RAFTKV_URL', `raftkv://app@127.0.0.1:${port}`);
    vi.stubEnv('RAFTKV_PASSWORD', passwordOf('app'));
    expect(await run('cli set app:1 x')).toEqual({ code: 0, stdout: 'stored\n', stderr: '' });
    expect((await run('cli set other:1 x')).code).toBe(65);
    vi.stubEnv('RAFTKV_PASSWORD', 'wrong');
    expect((await run('cli set app:1 x')).code).toBe(65);
  });
});

it('reports an outage if the cluster of RAFTKV_URL cannot be identified', async () => {
  await serveLocalCluster();
  vi.stubEnv('RAFTKV_URL', `raftkv://127.0.0.1:${closedPort()}`);
  expect(await run('cli set a 1')).toMatchObject({ code: 69, stderr: expect.stringContaining('Cannot tell whether') });
});

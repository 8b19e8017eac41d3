import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { lockIdOf } from '../../../../src/base/lock-id.ts';
import { base64Key } from '../../../../src/memcached/encoding.ts';
import { newClient } from '../../../support/client-port.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { commandFor, serveCluster, serveScriptedNode } from '../../served-cluster.ts';

function takeLock(key: string, label = ''): string {
  const value = `${lockIdOf(randomUUID())} ${label}`.trimEnd();
  return `ms ${base64Key(key)} ${value.length} b T600\r\n${value}`;
}

describe('raftkv cli locks', () => {
  it('shows the locks under a prefix with their holders and waiters, and no data', async () => {
    const { run, send, port } = await serveCluster();
    await send(takeLock('a:1', 'web-2 pid 7'), takeLock('a:2'), takeLock('b:1'), 'set a:data 0 600 1\r\nx');
    const token = /c(\d+)/.exec(await send('mg a:1 c'))?.[1];
    (await newClient(port)).send('add a:1 0 60 1 wait=600000\r\nx\r\n');
    const ttl = expect.closeTo(600, -3);
    await expect
      .poll(async () => JSON.parse((await run('cli', 'locks', 'a:', '--json')).stdout))
      .toEqual([
        { key: 'a:1', label: 'web-2 pid 7', token, ttl, waiters: 1 },
        { key: 'a:2', label: '', token: expect.any(String), ttl, waiters: 0 },
      ]);
    expect((await run('cli', 'locks', 'a:1')).stdout).toMatch(
      /^key +token +ttl +waiters +label\na:1 +\d+ +\d+ s +1 +web-2 pid 7\n$/,
    );
  });

  it('succeeds if there are none', async () => {
    const { run } = await serveCluster();
    expect(await run('cli', 'locks')).toMatchObject({ code: 0, stdout: '', stderr: 'none\n' });
    expect(await run('cli', 'locks', '--json')).toMatchObject({ code: 0, stdout: '[]\n' });
  });

  it('reads every page', async () => {
    const { run, send } = await serveCluster();
    const keys = Array.from({ length: 1_100 }, (_, i) => `lock:${1_000 + i}`);
    await send(...keys.map((key) => takeLock(key)));
    expect(JSON.parse((await run('cli', 'locks', '--json')).stdout)).toMatchObject(keys.map((key) => ({ key })));
  });

  it('keeps each lock on one printable line, and its bytes exact in JSON', async () => {
    const { run, send } = await serveCluster();
    await send(takeLock('a\n', '\x1b[2J\r\nEN\r\nb'), takeLock('\xff', '\x9b'));
    expect((await run('cli', 'locks')).stdout).toMatch(/^([ -~]+\n){3}$/);
    expect(JSON.parse((await run('cli', 'locks', '--json')).stdout)).toMatchObject([
      { key: 'a\n', label: '\x1b[2J\r\nEN\r\nb' },
      { keyBase64: '/w==', labelBase64: 'mw==' },
    ]);
  });

  it('asks for an upgrade if the node cannot list locks', async () => {
    const older = await serveScriptedNode(() => 'CLIENT_ERROR invalid flag\r\n');
    expect(await commandFor([older])('cli', 'locks')).toMatchObject({
      code: 65,
      stderr: expect.stringMatching(/the node is too old for this command.*Upgrade the cluster/s),
    });
  });

  it('is suggested for `raftkv locks`', async () => {
    expect((await runCommandInProcess(['locks'])).stderr).toContain('raftkv cli locks');
  });
});

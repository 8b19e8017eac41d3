import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer, get, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { findProcess, listProcesses } from '../../../../src/cli/processes/process-table.ts';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster } from '../../../support/cluster.ts';
import { HAS_TERMINAL, startInTerminal, startPiped } from '../../../support/terminal.ts';

/** Runs real servers under `raftkv lock` on two machines, with the options of docs/guides/shell-scripts.md. */

const NGINX_TEMP_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path .;`);

/** Each server listens on the socket `web`, and passes requests on to the test, which decides when they finish. */
const SERVERS = [
  {
    name: 'nginx',
    isInstalled: spawnSync('/usr/sbin/nginx', ['-v']).status === 0,
    options: '--stop-order main --stop-signal QUIT --forward-signal USR1',
    file: 'nginx.conf',
    config: (folder: string, port: number) => `worker_processes 2; pid nginx.pid; error_log stderr notice; events {}
      ${process.getuid?.() === 0 ? 'user root;' : ''}
      http { access_log off; ${NGINX_TEMP_PATHS.join(' ')}
        server { listen unix:${folder}/web; location / { proxy_pass http://127.0.0.1:${port}; } } }`,
    command: `/usr/sbin/nginx -p . -e stderr -c nginx.conf -g 'daemon off;'`,
    started: /start worker process \d+[\s\S]*start worker process \d+/,
    stopping: /shutting down/,
    reopened: /reopening logs/,
  },
  {
    name: 'gunicorn',
    isInstalled: spawnSync('gunicorn', ['--version']).status === 0,
    options: '--stop-order main --stop-signal TERM --forward-signal USR1',
    file: 'app.py',
    config: (_: string, port: number) => `from http.client import HTTPConnection
def app(environ, start):
    upstream = HTTPConnection('127.0.0.1', ${port})
    upstream.request('GET', '/')
    start('200 OK', [])
    return [upstream.getresponse().read()]`,
    command: 'gunicorn --workers 2 --timeout 0 --graceful-timeout 600 --bind unix:web app:app',
    started: /Booting worker[\s\S]*Booting worker/,
    stopping: /Handling signal: term/,
    reopened: /Handling signal: usr1/,
  },
] as const;

let cluster: Cluster;
let lockCount = 0;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());

function descendantsOf(root: number): number[] {
  const table = listProcesses().filter(({ name }) => !name.startsWith('watchdog'));
  const pids = new Set([root]);
  for (const pid of pids) for (const entry of table) if (entry.parentPid === pid) pids.add(entry.pid);
  return [...pids].slice(1);
}

async function startPair(
  server: (typeof SERVERS)[number],
  { launch = startPiped, ttlSeconds = 600, graceSeconds = 600, exec = 'exec' },
) {
  const upstream = createServer();
  onTestFinished(() => void upstream.close().closeAllConnections());
  await once(upstream.listen(0, '127.0.0.1'), 'listening');
  const key = `lock:${++lockCount}`;
  const start = (launcher: typeof launch, ttl: number, earlierPids: readonly number[]) => {
    const machine = new ApplicationMachine(cluster);
    machine.write(server.file, server.config(machine.folder, (upstream.address() as AddressInfo).port));
    const listEarlier = earlierPids.length > 0 ? `$(ps -o stat= -p ${earlierPids.join()} | grep -vc Z)` : 0;
    machine.write('start', `#!/bin/sh\necho "holder $PPID, beside ${listEarlier}."\n${exec} ${server.command}\nexit`);
    // The shell stays, as a user's does. The terminal signals the whole foreground only when that shell has exited.
    const script = `raftkv lock --ttl ${ttl} --kill-after ${graceSeconds} ${server.options} ${key} -- ./start; exit`;
    const program = machine.start(launcher === startPiped ? `exec ${script}` : script, launcher);
    const serving = async () => {
      const [, pid = Number.NaN, beside] = (await program.waitFor(/holder (\d+), beside (\d+)\./)).map(Number);
      await program.waitFor(server.started);
      const pids = descendantsOf(pid);
      const survivors = () => pids.filter((each) => findProcess(each));
      onTestFinished(() => {
        for (const each of survivors()) process.kill(each, 'SIGKILL');
      });
      return { pid, beside, pids, survivors };
    };
    const request = async () => {
      const body = new Promise((resolve, reject) => {
        get({ socketPath: join(machine.folder, 'web') }, (response) => resolve(text(response))).on('error', reject);
      });
      const [, response] = await once(upstream, 'request');
      return () => (response as ServerResponse).end('finished') && body;
    };
    return { program, serving, request };
  };
  const first = start(launch, ttlSeconds, []);
  const holder = await first.serving();
  const standby = start(startPiped, 600, holder.pids);
  /** Returns how many of the first server's processes were running when the second started. */
  const awaitTakeover = async () => {
    const { beside } = await standby.serving();
    expect(await (await standby.request())()).toBe('finished');
    return beside;
  };
  return { ...first, ...holder, key, awaitTakeover };
}

for (const server of SERVERS) {
  if (!server.isInstalled) console.warn(`skipped: no ${server.name} on this machine`);

  describe.runIf(server.isInstalled)(`${server.name} under raftkv lock`, () => {
    it.each([
      ['SIGTERM', 'exec'],
      ['SIGINT', 'exec'],
      ['SIGQUIT', 'exec'],
      ['SIGHUP', 'exec'],
      ['SIGTERM', ''],
    ])('finishes its request at %s before the standby starts (%j in its script)', async (signal, exec) => {
      const { program, pid, request, awaitTakeover } = await startPair(server, { exec });
      const finish = await request();
      process.kill(pid, signal);
      await program.waitFor(server.stopping);
      expect([await finish(), await awaitTakeover()]).toEqual(['finished', 0]);
    });

    it('gets a forwarded signal, and keeps serving', async () => {
      const { program, pid, request, key } = await startPair(server, {});
      process.kill(pid, 'SIGUSR1');
      await program.waitFor(server.reopened);
      expect(await (await request())()).toBe('finished');
      expect((await cluster.command('cli', 'get', key)).stdout).toContain(`pid ${pid}`);
    });

    it.runIf(HAS_TERMINAL)('is gone before the standby starts when its terminal closes', async () => {
      // The hangup also makes the server reload, and a worker of gunicorn that is starting can miss its stop signal.
      const { pid, awaitTakeover } = await startPair(server, { launch: startInTerminal, graceSeconds: 3, exec: '' });
      const terminal = findProcess(findProcess(pid)?.parentPid ?? 0)?.parentPid ?? Number.NaN;
      process.kill(terminal, 'SIGKILL');
      expect(await awaitTakeover()).toBe(0);
    });

    it('is gone before the standby starts when raftkv is killed', async () => {
      const { pid, awaitTakeover } = await startPair(server, { ttlSeconds: 10, exec: '' });
      process.kill(pid, 'SIGKILL');
      expect(await awaitTakeover()).toBe(0);
    });

    it('is stopped when the lock is deleted', async () => {
      const { program, key, survivors, awaitTakeover } = await startPair(server, {});
      await cluster.command('cli', 'delete', key);
      expect([await program.exited(), survivors()]).toEqual([74, []]);
      await awaitTakeover();
    });
  });
}

it.runIf(SERVERS[0].isInstalled)('stops and names a server that has made itself a daemon', async () => {
  const machine = new ApplicationMachine(cluster);
  machine.write('nginx.conf', SERVERS[0].config(machine.folder, 1).replace('stderr notice', 'error.log'));
  const script =
    '/usr/sbin/nginx -p . -e error.log -c nginx.conf; until [ -s nginx.pid ]; do sleep 0.01; done; cat nginx.pid';
  const [code, output] = await machine.run(`raftkv lock lock:daemon -- sh -c '${script}'`);
  const pid = Number.parseInt(output, 10);
  onTestFinished(() => void (findProcess(pid) && process.kill(pid)));
  expect([code, findProcess(pid), output]).toEqual([0, undefined, expect.stringContaining(`"nginx" (pid ${pid})`)]);
});

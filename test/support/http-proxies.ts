/** Runs the HTTP proxy configurations of deploy/proxies. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';

export interface HttpProxy {
  readonly name: 'nginx' | 'haproxy';
  /** Its configuration in deploy/proxies. */
  readonly file: string;
  readonly isInstalled: boolean;
  flags(folder: string): string[];
  /** Adds the global settings that the shipped file leaves to the system. */
  complete(config: string): string;
}

const NGINX_TEMP_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  .map((name) => `${name}_temp_path ${name};`)
  .join('\n');

export const HTTP_PROXIES: readonly HttpProxy[] = [
  {
    name: 'nginx',
    file: 'nginx.conf',
    isInstalled: existsSync('/usr/sbin/nginx'),
    flags: (folder) => ['-p', folder, '-e', 'stderr', '-c'],
    complete: (config) =>
      'daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}\n' +
      `http { access_log off;\n${NGINX_TEMP_PATHS}\n${config}}`,
  },
  {
    name: 'haproxy',
    file: 'haproxy.cfg',
    isInstalled: existsSync('/usr/sbin/haproxy'),
    flags: () => ['-db', '-f'],
    complete: (config) => `global\n    maxconn 50\n${config}`,
  },
];
for (const { name, isInstalled } of HTTP_PROXIES)
  if (!isInstalled) console.warn(`skipped: no /usr/sbin/${name} on this machine`);

/** Runs the proxy in front of these nodes until the end of the test. Returns its port, which may not be open yet. */
export async function spawnProxy(
  { name, flags, complete }: HttpProxy,
  config: string,
  nodes: readonly { readonly httpPort: number; readonly adminPort: number }[],
): Promise<number> {
  const block = await reservePorts(1);
  const [port = 0] = block.ports;
  const withPorts = config.replace(
    /(?<=:|port )(?:8080|1([35])21([123]))\b/g,
    (_, kind?: string, id?: string) =>
      `${id === undefined ? port : nodes[Number(id) - 1]?.[kind === '5' ? 'httpPort' : 'adminPort']}`,
  );
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-proxy-'));
  const file = join(folder, 'proxy.conf');
  writeFileSync(file, complete(withPorts));
  const child = spawn(`/usr/sbin/${name}`, [...flags(folder), file], { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
    block.release();
    rmSync(folder, { recursive: true });
  });
  return port;
}

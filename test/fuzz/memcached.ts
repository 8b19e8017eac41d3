import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { reservePorts } from '../../src/library/ports.ts';
import { connectText } from '../support/text-client.ts';

/** Returns the version of the installed memcached, or null if there is none. */
export function installedMemcached(): string | null {
  const { stdout } = spawnSync('memcached', ['-V'], { encoding: 'utf8' });
  return /memcached (\S+)/.exec(stdout ?? '')?.[1] ?? null;
}

export interface RunningMemcached {
  readonly port: number;
  stop(): Promise<void>;
}

/** @param options passed to memcached in addition to the port, memory size and thread count */
export async function startMemcached(options: readonly string[] = ['-o', 'no_modern']): Promise<RunningMemcached> {
  const { ports, release } = await reservePorts(1);
  const [port = 0] = ports;
  const args = ['-l', '127.0.0.1', '-p', String(port), '-U', '0', '-t', '1', '-m', '64', ...options];
  if (process.getuid?.() === 0) args.push('-u', 'root');
  const child: ChildProcess = spawn('memcached', args, { stdio: 'ignore' });
  await listening(port, child);
  return {
    port,
    async stop() {
      release();
      if (child.exitCode !== null) return;
      const gone = once(child, 'exit');
      child.kill();
      await gone;
    },
  };
}

/** memcached does not announce that it is listening, so poll the port. */
async function listening(port: number, child: ChildProcess): Promise<void> {
  while (child.exitCode === null) {
    try {
      (await connectText(port)).destroy();
      return;
    } catch {
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  }
  throw new Error('memcached did not start');
}

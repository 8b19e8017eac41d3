import { execFile, type PromiseWithChild, spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';

export const hasPython: boolean =
  spawnSync('python3', ['-c', 'import ssl, sys; assert sys.version_info >= (3, 9)']).status === 0;
if (!hasPython) console.warn('skipped: no Python 3.9 or later on this machine');

/** Defines `tls` in the folder of a secure cluster. */
export const PYTHON_TLS = `
import ssl
tls = ssl.create_default_context(cafile='certs/ca.crt')
tls.load_cert_chain('certs/client.crt', 'certs/client.key')`;

export type PythonRun = PromiseWithChild<{ stdout: string; stderr: string }>;

/** Runs code that can import examples/raftkv.py, at most until the end of the test. */
export function runPython(code: string, cwd: string): PythonRun {
  const env = { ...process.env, PYTHONPATH: resolve(import.meta.dirname, '../../examples') };
  const running = promisify(execFile)('python3', ['-Buc', code], { cwd, env });
  const ended = running.catch(() => {});
  onTestFinished(async () => {
    running.child.kill('SIGKILL');
    await ended;
  });
  return running;
}

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { onTestFinished } from 'vitest';
import { until } from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';
import { namesInJson } from './json-names.ts';
import type { Facts } from './names.ts';
import { namesInResult, type Session } from './session.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
/** Saves its environment and input in the file `$0`, which appears complete, and runs until it is stopped. */
const REPORTER = '{ env | grep ^RAFTKV_; cat; } >"$0.new" && mv "$0.new" "$0" && exec sleep 3600';

/** Runs commands as a shell script does: as processes, and with an application's login instead of `cluster.json`. */
export class Shell {
  readonly #session: Session;
  readonly #variables: readonly string[];

  constructor(session: Session, user: string, password: string) {
    this.#session = session;
    const url = `raftkv://${user}@${session.cluster.addresses.join()}`;
    // Without `-C`, the repository's own `cluster.json` would take precedence over the variables.
    this.#variables = ['-C', '/', `RAFTKV_URL=${url}`, `RAFTKV_PASSWORD=${password}`];
  }

  /** `when` describes what else the exit code depends on. */
  async run(command: string, when = ''): Promise<void> {
    const result = await runCommand(command.split(' '), ['env', ...this.#variables]);
    this.#session.names[`raftkv ${command} with RAFTKV_URL${when}`] = namesInResult(result);
  }

  /**
   * Starts `raftkv … -- COMMAND`, and records the input of COMMAND and those of its variables that start with `prefix`.
   * Resolves while COMMAND is running.
   */
  async start(command: string, prefix: string) {
    const file = join(this.#session.cluster.folder, command.replaceAll(/\W/g, '-'));
    const args = [process.execPath, BIN, ...command.split(' '), '--', 'sh', '-c', REPORTER, file];
    const child = spawn('env', [...this.#variables, ...args], { stdio: 'ignore' });
    const exit = once(child, 'exit');
    const stop = async () => {
      child.kill();
      await exit;
    };
    onTestFinished(stop);
    await until(`the command of raftkv ${command}`, async () => existsSync(file) || undefined);
    this.#session.names[`the command of raftkv ${command}`] = namesInReport(readFileSync(file, 'utf8'), prefix);
    return { stop, exitCode: exit.then(([code]) => `${code}`) };
  }
}

function namesInReport(text: string, prefix: string): Facts {
  const variables = text.matchAll(new RegExp(`^(${prefix}\\w+)=(.*)$`, 'gm'));
  const items = Array.from(text.matchAll(/^\{.*$/gm), ([line]) => JSON.parse(line));
  const typeOf = (value = '') => (/^\d+$/.test(value) ? 'number' : 'text');
  return {
    ...Object.fromEntries(Array.from(variables, ([, name, value]) => [name, [typeOf(value)]])),
    ...namesInJson(items),
  };
}

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { SPAWNER_VARIABLE } from '../../src/node/messages.ts';
import type { Handlers, Outcome, ReturnMessage } from './calls.ts';
import type { Journal } from './journal.ts';
import { PATIENCE_SECONDS, startWaiting } from './patience.ts';

const running = new Set<ChildProcess>();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

/** A client process or the archiver. It logs to `logs/<name>.log`, and exits when the main process does. */
export class Program<Served extends Handlers = Handlers> {
  readonly name: string;
  readonly #argv: readonly string[];
  readonly #journal: Journal;
  readonly #pending = new Map<number, { isOverdue(): boolean; resolve(outcome: Outcome<unknown>): void }>();
  #child: ChildProcess | null = null;
  #lastId = 0;

  constructor(name: string, argv: readonly string[], journal: Journal) {
    this.name = name;
    this.#argv = argv;
    this.#journal = journal;
    setInterval(() => this.#giveUpOverdueCalls(), 1000).unref();
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  start(): void {
    const [file = '', ...args] = this.#argv;
    const log = openSync(join(this.#journal.directory, 'logs', `${this.name}.log`), 'a');
    const env = { ...process.env, [SPAWNER_VARIABLE]: '1' };
    const child = fork(file, args, { env, execArgv: [], stdio: ['ignore', log, log, 'ipc'] });
    closeSync(log);
    running.add(child);
    this.#child = child;
    child.on('message', ({ id, outcome }: ReturnMessage) => this.#settle(id, outcome));
    // Only sending can fail, and only to a process whose exit is about to be reported.
    child.on('error', () => {});
    child.on('exit', (code, signal) => {
      running.delete(child);
      if (this.#child === child) this.#journal.anomaly('unexpected exit', `${this.name} ended with ${signal ?? code}`);
      this.#child = null;
      for (const id of this.#pending.keys()) this.#giveUp(id, 'the process was killed');
    });
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child?.kill(signal);
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    this.#child = null;
    child.kill(signal);
    await once(child, 'exit');
  }

  call<Name extends keyof Served & string>(
    name: Name,
    ...args: Parameters<Served[Name]>
  ): Promise<Outcome<Awaited<ReturnType<Served[Name]>>>> {
    const child = this.#child;
    if (child === null) return Promise.resolve({ status: 'failed', code: 'NOT_DONE', message: 'the process is down' });
    const id = ++this.#lastId;
    return new Promise((resolve) => {
      this.#pending.set(id, { isOverdue: startWaiting(), resolve: resolve as (outcome: Outcome<unknown>) => void });
      child.send({ id, name, args });
    });
  }

  #giveUpOverdueCalls(): void {
    for (const [id, { isOverdue }] of this.#pending) {
      if (!isOverdue()) continue;
      this.#journal.anomaly('no progress', `a call in ${this.name} did not return in ${PATIENCE_SECONDS} seconds`);
      this.#giveUp(id, 'the call hangs');
    }
  }

  #giveUp(id: number, message: string): void {
    this.#settle(id, { status: 'unknown', code: 'OUTCOME_UNKNOWN', message });
  }

  #settle(id: number, outcome: Outcome<unknown>): void {
    this.#pending.get(id)?.resolve(outcome);
    this.#pending.delete(id);
  }
}

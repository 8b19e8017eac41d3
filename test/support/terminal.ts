import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { stripVTControlCharacters } from 'node:util';
import { shellQuote } from '../../src/base/shell.ts';
import { until } from './cluster.ts';
import { QUIET_NPM } from './install-packages.ts';

/**
 * Runs a program as a user does: in a real pseudo-terminal, or with pipes. util-linux's `script` provides the terminal,
 * because the npm packages for that need a native build.
 */

export const COLUMNS = 80;
const ROWS = 24;
const CTRL_C = '\x03';
const CTRL_D = '\x04';
/** Expires only if the program hangs, however busy the machine is. */
const WAIT_MS_MAX = 60_000;

const scriptArguments = (command: string) => ['--quiet', '--return', '--command', command, '/dev/null'];

export const HAS_TERMINAL = spawnSync('script', scriptArguments('test -t 1')).status === 0;
if (!HAS_TERMINAL) {
  const problem = "no pseudo-terminal: install util-linux's `script` (Debian's bsdutils)";
  if (process.env['REQUIRE_TERMINAL'] === '1') throw new Error(problem);
  console.warn(`skipped: ${problem}`);
}

export interface ProgramOptions {
  readonly cwd: string;
  readonly env?: NodeJS.ProcessEnv;
}

export interface Program {
  /** Standard output and standard error so far, without escape sequences, and with `\n` as the line ending. */
  output(): string;
  rawOutput(): string;
  type(text: string): void;
  /** Waits for `pattern` in the output after the previous match. Rejects if the program exits first. */
  waitFor(pattern: RegExp): Promise<RegExpExecArray>;
  /** Presses Ctrl-C. */
  interrupt(): void;
  /** Presses Ctrl-D, or closes the pipe. */
  endInput(): void;
  /** The exit code, or the name of the signal that ended the program. */
  exited(): Promise<number | string>;
  /** Terminates the program if it is still running. */
  close(): Promise<void>;
}

export function startInTerminal(argv: readonly string[], { cwd, env }: ProgramOptions): Program {
  const command = `stty cols ${COLUMNS} rows ${ROWS} && exec ${argv.map(shellQuote).join(' ')}`;
  const child = spawn('script', scriptArguments(command), { cwd, env: userEnvironment(env) });
  return observe(child, argv, {
    interrupt: () => child.stdin.write(CTRL_C),
    endInput: () => child.stdin.write(CTRL_D),
    terminate: () => child.kill(),
  });
}

export function startPiped(argv: readonly string[], { cwd, env }: ProgramOptions): Program {
  const [program = '', ...args] = argv;
  // As in a shell, the program gets its own process group, and signals go to the whole group.
  const child = spawn(program, args, { cwd, env: userEnvironment(env), detached: true });
  const signal = (name: NodeJS.Signals) => child.pid !== undefined && process.kill(-child.pid, name);
  return observe(child, argv, {
    interrupt: () => signal('SIGINT'),
    endInput: () => child.stdin.end(),
    terminate: () => signal('SIGTERM'),
  });
}

/** Omits the test runner's variables, such as `CI`, `NO_COLOR` and `NODE_PATH`, which change how programs behave. */
function userEnvironment(overrides: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv {
  const { PATH, HOME, TMPDIR } = process.env;
  const fixed = { SHELL: '/bin/sh', TERM: 'xterm-256color', ...QUIET_NPM };
  return { PATH, HOME, TMPDIR, ...fixed, ...overrides };
}

function observe(
  child: ChildProcessWithoutNullStreams,
  argv: readonly string[],
  { interrupt, endInput, terminate }: Record<'interrupt' | 'endInput' | 'terminate', () => void>,
): Program {
  let raw = '';
  let matchedUpTo = 0;
  let exit: number | string | undefined;
  const append = (text: string | Error) => {
    raw += text;
  };
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', append);
  child.stdin.on('error', append);
  child.on('error', append).on('close', (code, signal) => {
    exit = signal ?? code ?? 'unknown';
  });
  const output = () => stripVTControlCharacters(raw).replaceAll('\r', '');
  const wait = <T>(what: string, poll: () => T | undefined) =>
    until(what, async () => poll(), WAIT_MS_MAX).catch((error: Error) => {
      throw new Error(`${argv.join(' ')}: ${error.message}\n${output()}`);
    });
  const exited = () => wait('its exit', () => exit);
  return {
    output,
    rawOutput: () => raw,
    type: (text) => void child.stdin.write(text),
    waitFor: (pattern) =>
      wait(`${pattern}`, () => {
        const match = pattern.exec(output().slice(matchedUpTo));
        if (match !== null) matchedUpTo += match.index + match[0].length;
        else if (exit !== undefined) throw new Error(`exited (${exit}) without printing ${pattern}`);
        return match ?? undefined;
      }),
    interrupt,
    endInput,
    exited,
    async close() {
      if (child.exitCode === null && child.signalCode === null) terminate();
      await exited();
    },
  };
}

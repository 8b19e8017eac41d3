import { isUtf8 } from 'node:buffer';
import { existsSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { CommanderError, Help, type Option, type Command as PlainCommand } from 'commander';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { describeVersion } from '../base/package.ts';
import { thisPlatform } from '../base/platform.ts';
import { expandHome, unquote } from '../base/user-input.ts';
import { suggestCommandFor } from './help/suggestions.ts';
import { Command } from './terminal/command.ts';
import { exitCodeUnderLock } from './terminal/exit-codes.ts';
import { type Invocation, setProcessInvocation } from './terminal/invocation.ts';
import { describeError, EXIT_OK, EXIT_USAGE, exitCodeOf, printError, UsageError } from './terminal/output.ts';
import { requireSeparator, separatorNotes } from './terminal/separator.ts';
import { watchLauncher } from './terminal/signals.ts';

/** Sets up the root command, runs a command line, and maps errors to exit codes. */

const OWN_ARGUMENTS = '/proc/self/cmdline';

/** Creates the root `raftkv` command without any subcommands. */
export function newProgram(): Command {
  return new Command('raftkv')
    .description("A replicated, durable, linearizable key-value store that speaks memcached's protocols.")
    .version(describeVersion(), '-V, --version')
    .helpCommand(false)
    .configureHelp({ optionDescription: describeOption })
    .showHelpAfterError('(raftkv --help lists the commands)')
    .exitOverride()
    .configureOutput({ writeErr: (text) => printError(text.trimEnd()) });
}

/** Omits "(default: false)" from the help for boolean flags. */
function describeOption(option: Option): string {
  return option.defaultValue === false ? option.description : new Help().optionDescription(option);
}

/**
 * Runs the command line `args`. On failure, prints the error and returns the exit code; the caller must then exit,
 * because timers and connections may still be open. Otherwise returns null, and `process.exitCode` may be set.
 * @param onParsed called before the command starts
 */
export async function runCommandLine(
  program: Command,
  args: readonly string[],
  onParsed?: (invocation: Invocation) => void,
): Promise<number | null> {
  let invocation: Invocation = {};
  program.hook('preAction', (_, command) => {
    invocation = createInvocation(command, args);
    command.setOptionValue('invocation', invocation);
    onParsed?.(invocation);
    checkEncoding(command.name(), args);
  });
  try {
    const [name = ''] = args;
    const equivalent = suggestCommandFor(name);
    if (equivalent !== undefined)
      program.error(`error: unknown command '${name}'\n(Did you mean \`raftkv ${equivalent}\`?)`);
    requireSeparator(program, args);
    rejectVersionLookalike(program, args);
    await program.parseAsync(args, { from: 'user' });
    return null;
  } catch (error) {
    const valueNotes = describeValueWithDash(error, args);
    // Commander has already printed its own errors.
    if (error instanceof CommanderError) {
      for (const note of valueNotes) printError(note);
      return error.exitCode === 0 ? EXIT_OK : EXIT_USAGE;
    }
    const description = describeError(error);
    const notes = [...describePathVariables(description), ...describeApplicationAccess(error, invocation)];
    printError([description, ...notes, ...valueNotes].join('\n'));
    return exitCodeUnderLock(exitCodeOf(error, invocation.hasDetailedExitCodes), invocation);
  }
}

/** Like `runCommandLine`, for the command that owns this process and its signals. */
export function runAsProcess(program: Command, args: readonly string[]): Promise<number | null> {
  watchLauncher();
  if (args[0] !== 'node') avoidDeadlockAtExit();
  return runCommandLine(program, args, setProcessInvocation);
}

/**
 * `process.exit` waits for V8's background baseline compiler, which may be waiting for the main thread to collect
 * garbage (nodejs/node#54918). Versions before 24 do not use that thread, and later ones might not know the flag.
 */
function avoidDeadlockAtExit(): void {
  if (!/^2[456]\./.test(process.versions.node)) return;
  try {
    process.getBuiltinModule('node:v8').setFlagsFromString('--no-concurrent-sparkplug');
  } catch {
    // Bun reports a version of Node.js, but has neither V8 nor its deadlock.
  }
}

/** Commander would take a value such as `-Vq3x` for a group of options, print the version, and exit with 0. */
function rejectVersionLookalike(program: Command, args: readonly string[]): void {
  const found = args.find((arg) => arg === '--' || /^-V./s.test(arg)) ?? '--';
  if (found !== '--') program.error(`error: unknown option '${found}'`, { code: 'commander.unknownOption' });
}

function createInvocation(command: PlainCommand, args: readonly string[]): Invocation {
  const { config, json } = command.opts();
  const configSource = command.getOptionValueSource('config');
  return {
    config: configSource === 'default' ? undefined : config,
    hasConfigOption: configSource === 'cli',
    isJson: json,
    hasDetailedExitCodes: ['cli', 'lock'].includes(command.name()),
    isUnderLock: command.name() === 'cli' && process.env['RAFTKV_LOCK_KEY'] !== undefined,
    literalArgumentCount: args.includes('--') ? args.length - args.indexOf('--') - 1 : undefined,
  };
}

/** Node.js replaces bytes that are not UTF-8 with U+FFFD, which would make different keys equal. */
function checkEncoding(commandName: string, args: readonly string[]): void {
  const replaced = args.find((arg) => arg.includes('\ufffd'));
  if (replaced === undefined || thisPlatform.processInfoSource !== 'proc' || !existsSync(OWN_ARGUMENTS)) return;
  if (isUtf8(readFileSync(OWN_ARGUMENTS))) return;
  const alternative = commandName === 'cli' ? ', or pass a value with --file' : '';
  throw new UsageError(`the argument ${previewValue(replaced)} is not UTF-8; convert it with iconv${alternative}`);
}

/** Names the variables that supplied the paths in an error, because the user may not know that they are set. */
function describePathVariables(description: string): string[] {
  return Object.entries(process.env).flatMap(([name, value = '']) => {
    const path = /^RAFTKV_(?!URL$|PASSWORD$)/.test(name) ? unquote(value) : '';
    const [start = ''] = resolve(expandHome(path)).split('{id}');
    return path !== '' && description.includes(start) ? `Note: ${name} is set to ${JSON.stringify(value)}.` : [];
  });
}

/** A value such as `-Xmx512m` is taken for an unknown option, and `-cp app.jar` for `-c` and a file. */
function describeValueWithDash(error: unknown, args: readonly string[]): string[] {
  const code = error instanceof CommanderError || error instanceof RaftkvError ? error.code : undefined;
  const isMisread =
    code === 'commander.unknownOption' || (code === 'CONFIG_NOT_FOUND' && args.some((arg) => /^-c./.test(arg)));
  if (!isMisread) return [];
  if (args[0] === 'lock' && /unknown option '-[^-]/.test(String(error)))
    return ['Note: put -- before a key that starts with a dash.', ...separatorNotes()];
  if (args[0] !== 'cli') return [];
  if (args.some((arg) => /^--pattern(=|$)/.test(arg))) return ['Note: to search for keys, use --match.'];
  return [
    'Note: put -- before a key or value that starts with a dash, or pass the value with --file.',
    ...separatorNotes(),
  ];
}

/** The remedies of these errors assume a configuration file, or the options of the library. */
function describeApplicationAccess(error: unknown, invocation: Invocation): string[] {
  const code = error instanceof RaftkvError ? error.code : undefined;
  if (code === 'TLS_REFUSED' && invocation.usesUrl)
    return [
      'Note: with a URL, TLS is set up by raftkvs://, RAFTKV_TLS_CA, RAFTKV_TLS_CLIENT_CERT and RAFTKV_TLS_CLIENT_KEY.',
    ];
  const variable = ['RAFTKV_CREDENTIALS', 'RAFTKV_URL'].find((name) => process.env[name]);
  if (code !== 'CONFIG_NOT_FOUND' || variable === undefined || invocation.config !== undefined) return [];
  return [`Note: ${variable} is not enough for this command, which needs the operator's configuration.`];
}

import type { Command } from 'commander';
import { thisPlatform } from '../../base/platform.ts';
import type { Invocation } from './invocation.ts';
import { UsageError } from './output.ts';

/** The `--` that separates raftkv's arguments from the command that `lock` and `cli follow` run. */

/** `words` select the raftkv command, and are followed by one key or prefix. */
const RUNNERS = {
  lock: { words: ['lock'], usage: 'raftkv lock [options] <key> -- <command> [<argument>...]' },
  follow: { words: ['cli', 'follow'], usage: 'follow [--exact] <prefix> -- <command> [<argument>...]' },
} as const;

/** PowerShell removes a bare `--` from the arguments of a script, such as the `raftkv.ps1` that npm installs. */
export function separatorNotes(): string[] {
  const mayBePowerShell = thisPlatform.shell === 'powershell' || process.env['PSModulePath'] !== undefined;
  return mayBePowerShell ? ['In PowerShell, write "--" with the quotes, because it removes a bare --.'] : [];
}

/**
 * Must run before the arguments are parsed, which would take the command's options for raftkv's:
 * `raftkv lock k node --version` would print raftkv's version, and exit with 0.
 * @throws UsageError if a command to run does not follow `--`
 */
export function requireSeparator(program: Command, args: readonly string[]): void {
  const command = program.commands.find((each) => each.name() === args[0]);
  const operands = command === undefined ? [] : leadingOperands(command, args);
  for (const { words, usage } of Object.values(RUNNERS))
    if (operands.length > words.length + 1 && words.every((word, i) => operands[i] === word)) throw usageError(usage);
}

/** The operands up to `--`, or up to an option that `command` does not define, such as `--help`. */
function leadingOperands({ options }: Command, args: readonly string[]): string[] {
  const operands: string[] = [];
  const rest = [...args];
  for (let arg = rest.shift(); arg !== undefined; arg = rest.shift()) {
    const [flag] = arg.split('=');
    const option = options.find(({ long, short }) => flag === long || flag === short);
    if (!/^-./.test(arg)) operands.push(arg);
    else if (option === undefined) break;
    else if (option.required && flag === arg) rest.shift();
  }
  return operands;
}

/**
 * Returns the command to run from the last operands. A key that starts with a dash needs a `--` of its own, and then
 * the second one is among the operands.
 * @throws UsageError
 */
export function splitOffCommand(
  operands: readonly string[],
  runner: keyof typeof RUNNERS,
  invocation: Invocation,
): readonly string[] {
  const followsSeparator = operands.length === invocation.literalArgumentCount;
  const argv = followsSeparator ? operands : operands[0] === '--' ? operands.slice(1) : [];
  if (!argv[0]) throw usageError(RUNNERS[runner].usage);
  return argv;
}

function usageError(usage: string): UsageError {
  return new UsageError([`usage: ${usage}`, ...separatorNotes()].join('\n'));
}

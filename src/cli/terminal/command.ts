import {
  type Argument,
  type ErrorOptions,
  InvalidArgumentError,
  type Option,
  type OptionValues,
  Command as PlainCommand,
} from 'commander';
import { previewValue } from '../../base/errors.ts';
import { normalizePath, unquote } from '../../base/user-input.ts';
import { printError } from './output.ts';

/** Matches the argument names and option placeholders that denote a file or directory. */
export const PATH_PLACEHOLDER = /(^|[<[])(file|path|folder|directory)([>\]]|$)/;

/**
 * A Commander command without the implicit `help` subcommand, and with support for examples in its help. For every
 * option and argument, it normalizes paths and variables, and rejects a repetition that would drop a value.
 */
export class Command extends PlainCommand {
  declare readonly commands: readonly Command[];
  /** Offered by tab completion as the first argument. Unlike `choices`, they do not restrict it. */
  completions: readonly string[] = [];

  override createCommand(name?: string): Command {
    return new Command(name).helpCommand(false);
  }

  /** Appends examples to the help. @param text one example per line, optionally followed by notes */
  examples(text: string): this {
    return this.addHelpText('after', `\nExamples:${text}`);
  }

  complete(words: readonly string[]): this {
    this.completions = words;
    return this;
  }

  /** Unlike `Option.conflicts`, this disregards variables, which are set for many commands at once. */
  rejectIfUnused(flags: readonly string[], when: string, isUnused: (options: OptionValues) => boolean): this {
    return this.hook('preAction', () => {
      for (const option of isUnused(this.opts()) ? this.options : [])
        if (flags.includes(option.long ?? '') && this.getOptionValueSource(option.attributeName()) === 'cli')
          this.error(`error: ${option.long} cannot be used ${when}`);
    });
  }

  jsonOption(): this {
    return this.option('--json', 'print the output as JSON', false);
  }

  override addArgument(argument: Argument): this {
    if (PATH_PLACEHOLDER.test(argument.name())) argument.argParser((text) => parsePath(text, argument.name()));
    return super.addArgument(argument);
  }

  override addOption(option: Option): this {
    if (option.negate) this.rejectContradiction(option);
    if (!option.required && !option.optional) return super.addOption(option);
    const { envVar, flags, defaultValue, parseArg = (text: string) => text } = option;
    const flag = `--${option.name()}`;
    option.argParser((text, previous: unknown) => {
      const isVariable = envVar !== undefined && text === process.env[envVar];
      if (PATH_PLACEHOLDER.test(flags)) return parsePath(text, isVariable ? envVar : flag, isVariable);
      // A list replaces its default instead of extending it.
      return parseArg(isVariable ? unquote(text) : text, previous === defaultValue ? undefined : previous);
    });
    super.addOption(option);
    let earlier: string | undefined;
    return this.on(`option:${option.name()}`, (text: string | null) => {
      const isList = Array.isArray(this.getOptionValue(option.attributeName()));
      const later = text ?? '';
      if (earlier !== undefined && earlier !== later && !isList)
        this.error(`error: ${describeRepeat(flag, earlier, later)}`);
      earlier = later;
    });
  }

  /** Commander would let the later of `--x` and `--no-x` win. */
  private rejectContradiction(negation: Option): void {
    const names = [negation.name().replace(/^no-/, ''), negation.name()];
    const given = new Set<string>();
    for (const name of names)
      this.on(`option:${name}`, () => {
        if (given.add(name).size > 1) this.error(`error: --${names[0]} cannot be used with --${names[1]}`);
      });
  }

  /** Commander only counts excess arguments. They usually come from a space in a path or list. */
  override error(message: string, options?: ErrorOptions): never {
    // An "option" with several lines is a value, such as a private key.
    if (options?.code === 'commander.unknownOption') return super.error(message.replace(/\r?\n.*'/s, "…'"), options);
    if (options?.code !== 'commander.excessArguments') return super.error(message, options);
    const excess = previewValue(this.args[this.registeredArguments.length]);
    return super.error(`${message}\n${excess} is unexpected. Put quotes around a value or list with spaces.`, options);
  }
}

export function printWarning(warning: string): void {
  printError(`raftkv: ${warning}`);
}

export function describeRepeat(flag: string, earlier: string, later: string): string {
  // A URL may contain a password.
  if (flag === '--url') return `${flag} takes one value, but got several; pass only one`;
  return `${flag} takes one value, but got ${previewValue(earlier)} and ${previewValue(later)}; pass only one`;
}

/** @throws InvalidArgumentError if the path is blank, as when a script's variable is not set */
export function parsePath(text: string, source: string, isVariable = false): string {
  if (unquote(text) === '') throw new InvalidArgumentError('It must be a path, but is empty.');
  return normalizePath(text, { source, isVariable, warn: printWarning });
}

/**
 * Wraps a command's implementation so that it is imported only when it runs, which keeps `--help` fast. If the
 * implementation returns a number, that becomes the exit code.
 */
export function lazyAction<Args extends unknown[]>(load: () => Promise<(...args: Args) => unknown>) {
  return async (...args: Args): Promise<void> => {
    const command = await load();
    const result = await command(...args);
    if (typeof result === 'number') process.exitCode = result;
  };
}

import { Command as PlainCommand } from 'commander';

/** A Commander command without the implicit `help` subcommand, and with support for examples in its help. */
export class Command extends PlainCommand {
  declare readonly commands: readonly Command[];

  override createCommand(name?: string): Command {
    return new Command(name).helpCommand(false);
  }

  /** Appends examples to the help. @param text one example per line, optionally followed by notes */
  examples(text: string): this {
    return this.addHelpText('after', `\nExamples:${text}`);
  }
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

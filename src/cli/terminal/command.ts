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

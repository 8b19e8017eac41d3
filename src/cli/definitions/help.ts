import { Argument } from 'commander';
import { completionScript, SHELLS, type Shell } from '../help/completion.ts';
import type { Command } from '../terminal/command.ts';
import { printData } from '../terminal/output.ts';

/** Defines the commands whose output is generated from the command definitions. */
export function addHelpCommands(program: Command): void {
  program
    .command('completion')
    .summary('print a shell completion script')
    .description('Prints a script that enables tab completion of commands and options.')
    .addArgument(new Argument('<shell>', 'the shell to generate the script for').choices(SHELLS))
    .examples(`
  $ eval "$(raftkv completion bash)"               in ~/.bashrc
  $ source <(raftkv completion zsh)                in ~/.zshrc, after compinit
  $ raftkv completion fish | source                in ~/.config/fish/config.fish`)
    .action((shell: Shell) => printData(completionScript(program, shell)));

  // The build saves this command's output for `man raftkv`.
  program
    .command('man', { hidden: true })
    .description('Prints the manual page.')
    .action(async () => printData((await import('../help/man-page.ts')).manPage(program, new Date())));
}

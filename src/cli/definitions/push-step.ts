import { Argument } from 'commander';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';

const STEPS = ['package', 'prepare', 'survey', 'check', 'confirm', 'recheck', 'set-aside', 'record', 'choose', 'save'];

/** The command is hidden, because only deploy/systemd/restore.sh of the same package may depend on it. */
export function addPushStepCommand(program: Command): void {
  withConfigOption(program.command('push-step', { hidden: true }))
    .description('Performs one step of `./push.sh --restore` or `./push.sh --rescue`.')
    .addArgument(new Argument('<step>', 'the step').choices(STEPS))
    .argument('[directory]', "the script's temporary directory", '.')
    .argument('[value]', "the step's input")
    .option('--discard-newer', 'accept the loss of later writes', false)
    .option('--yes', 'skip the confirmation prompt', false)
    .action(lazyAction(async () => (await import('../commands/push-step/push-step.ts')).pushStepCommand));
}

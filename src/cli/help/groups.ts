import { Help } from 'commander';
import type { Command } from '../terminal/command.ts';

/** The headings of `raftkv --help` and their commands, in the order in which a new user needs them. */
const GROUPS = {
  'Get started:': ['spawn', 'cli', 'lock', 'status', 'init'],
  'Deploy and manage:': ['node', 'bundle', 'certs', 'permissions', 'member', 'upgrade'],
  'Monitor and diagnose:': ['top', 'usage', 'slowlog', 'check', 'bench', 'log'],
  'Back up and recover:': ['snapshot', 'archive', 'changes', 'undo', 'recover'],
  'Move data:': ['copy', 'export', 'import'],
  'Set up your shell:': ['completion'],
};

/** Groups the commands by task. The man page, the completions and the reference list them in the same order. */
export function groupCommands(program: Command): void {
  for (const [heading, names] of Object.entries(GROUPS))
    for (const command of program.commands) if (names.includes(command.name())) command.helpGroup(heading);
  const order = Object.values(GROUPS).flat();
  const help = new Help();
  program.configureHelp({
    ...program.configureHelp(),
    visibleCommands: (parent) => {
      const visible = help.visibleCommands(parent);
      return parent === program ? visible.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name())) : visible;
    },
    // By default, the headings follow the order of definition.
    groupItems: (_defined, visible, groupOf) => help.groupItems(visible, visible, groupOf),
  });
}

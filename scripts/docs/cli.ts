import type { Command, Option } from 'commander';
import { describeCommands } from '../../src/cli/commands/cli/store-commands.ts';
import { createProgram } from '../../src/cli/program.ts';
import { TIME_FORMATS } from '../../src/replay/times.ts';
import { code, escapeHtml, table } from './markdown.ts';

/** Generates the sections of docs/reference/cli.md from the command definitions, which also produce `--help`. */

/** Disables Commander's line wrapping. */
const UNLIMITED_WIDTH = 10_000;

/** An option that this many commands share is described once, under "Common options". */
const COMMON_OPTION_COMMANDS_MIN = 3;

/** The page's own table, "Exit codes", replaces what the help of these commands says about them. */
const COMMANDS_WITH_EXIT_TABLE = ['raftkv cli', 'raftkv lock'];

export function cliSections(): Record<string, string> {
  const program = createProgram();
  const commands = descendantsOf(program);
  const common = commonOptions(commands);
  const topLevel = commands.filter(({ parent }) => parent === program);
  const groups = [...new Set(topLevel.map((command) => command.helpGroup()))];
  const commandsIn = (group: string) => topLevel.filter((command) => command.helpGroup() === group);
  const link = (command: Command) => `[${code(command.name())}](#${fullName(command).replaceAll(' ', '-')})`;
  const shellCommands = describeCommands()
    .split('\n')
    .map((line) => line.split(/ {2,}/));
  return {
    overview: groups.map((group) => `- ${group} ${commandsIn(group).map(link).join(', ')}`).join('\n'),
    common: table(
      ['Option', 'Description'],
      [...common].map(([flags, text]) => [code(flags), text]),
    ),
    commands: commands.map((command) => describeCommand(command, common)).join('\n\n'),
    shell: table(
      ['Command', 'Purpose'],
      shellCommands.map(([usage = '', summary = '']) => [code(usage), summary]),
    ),
  };
}

function descendantsOf(command: Command): Command[] {
  return command
    .createHelp()
    .visibleCommands(command)
    .flatMap((child) => [child, ...descendantsOf(child)]);
}

function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}

function optionsOf(command: Command): (Pick<Option, 'flags' | 'long'> & { readonly text: string })[] {
  const help = command.createHelp();
  return help
    .visibleOptions(command)
    .filter(({ long }) => long !== '--help')
    .map((option) => ({
      ...option,
      text: `${help.optionDescription(option)}${option.mandatory ? ' (required)' : ''}`,
    }));
}

/** Maps the flags of each shared option to its most frequent description. A command with another one keeps its own. */
function commonOptions(commands: readonly Command[]): Map<string, string> {
  const options = commands.flatMap(optionsOf);
  const count = (flags: string, text?: string) =>
    options.filter((each) => each.flags === flags && each.text === text).length;
  const common = new Map<string, string>();
  for (const { flags, text } of options) {
    if (count(flags, text) >= Math.max(COMMON_OPTION_COMMANDS_MIN, count(flags, common.get(flags))))
      common.set(flags, text);
  }
  return common;
}

function describeCommand(command: Command, common: ReadonlyMap<string, string>): string {
  const heading = `### ${fullName(command)}`;
  const description = formatParagraph(command.description());
  const notes = helpEpilogue(command)
    .filter((part) => !part.startsWith('Examples:'))
    .map((part) => (COMMANDS_WITH_EXIT_TABLE.includes(fullName(command)) ? linkExitCodes(part) : part))
    .map(formatParagraph);
  if (command.commands.length > 0) return [heading, description, ...notes].join('\n\n');

  const help = command.createHelp();
  const options = optionsOf(command);
  const own = options.filter(({ flags, text }) => common.get(flags) !== text);
  const shared = options.filter((option) => !own.includes(option)).map(({ long }) => `[${long}]`);
  const usage = command.usage().replace('[options]', [...shared, ...(own.length > 0 ? ['[options]'] : [])].join(' '));
  const items = [
    ...help
      .visibleArguments(command)
      .map((argument) => `- ${code(argument.name())}: ${help.argumentDescription(argument)}`),
    ...own.map(({ flags, text }) => `- ${code(flags)}: ${text}`),
  ];
  return [heading, code(`${fullName(command)} ${usage.trim()}`), description, escapeHtml(items.join('\n')), ...notes]
    .filter((part) => part !== '')
    .join('\n\n');
}

function linkExitCodes(text: string): string {
  return text.replace(/^Exits with .*\n.*\b69 \(.*$/m, 'See [Exit codes](#exit-codes).');
}

/** Returns the paragraphs that `--help` prints after the options. */
function helpEpilogue(command: Command): string[] {
  let text = '';
  command.configureOutput({ writeOut: (part) => (text += part), getOutHelpWidth: () => UNLIMITED_WIDTH });
  command.outputHelp();
  const epilogue = text.slice(command.helpInformation().length).trim();
  return epilogue === '' ? [] : epilogue.split(/\n{2,}/);
}

/** Turns references to pages of the manual, and the list of time formats that several commands repeat, into links. */
function formatParagraph(text: string): string {
  return escapeHtml(text)
    .replace(`A time is ${TIME_FORMATS}.`, 'Times have [several formats](../guides/undo.md#times).')
    .replace(/\bdocs\/([\w/-]+\.md)/g, '[$&](../$1)');
}

import type { Command } from 'commander';
import { describeCommands } from '../../src/cli/commands/cli/store-commands.ts';
import { createProgram } from '../../src/cli/program.ts';
import { code, escapeHtml, table } from './markdown.ts';

/** Generates the sections of docs/reference/cli.md from the command definitions, which also produce `--help`. */

/** Disables Commander's line wrapping. */
const UNLIMITED_WIDTH = 10_000;

export function cliSections(): Record<string, string> {
  const commands = descendantsOf(createProgram());
  const link = (command: Command) => `[${code(fullName(command))}](#${fullName(command).replaceAll(' ', '-')})`;
  const shellCommands = describeCommands()
    .split('\n')
    .map((line) => line.split(/ {2,}/));
  return {
    overview: table(
      ['Command', 'Purpose'],
      commands.filter(({ commands }) => commands.length === 0).map((command) => [link(command), command.summary()]),
    ),
    commands: commands.map(describeCommand).join('\n\n'),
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

function describeCommand(command: Command): string {
  const help = command.createHelp();
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help');
  const rows = [
    ...help.visibleArguments(command).map((argument) => [code(argument.name()), help.argumentDescription(argument)]),
    ...options.map((option) => [
      code(help.optionTerm(option)),
      `${help.optionDescription(option)}${option.mandatory ? ' (required)' : ''}`,
    ]),
  ];
  return [
    `### ${fullName(command)}`,
    code(`${fullName(command)} ${command.usage()}`),
    formatParagraph(command.description()),
    ...(rows.length > 0 ? [table(['Argument or option', 'Description'], rows)] : []),
    ...helpEpilogue(command).map((part) =>
      part.startsWith('Examples:') ? formatExamples(part) : formatParagraph(part),
    ),
  ].join('\n\n');
}

/** Returns the paragraphs that `--help` prints after the options. */
function helpEpilogue(command: Command): string[] {
  let text = '';
  command.configureOutput({ writeOut: (part) => (text += part), getOutHelpWidth: () => UNLIMITED_WIDTH });
  command.outputHelp();
  const epilogue = text.slice(command.helpInformation().length).trim();
  return epilogue === '' ? [] : epilogue.split(/\n{2,}/);
}

/** Removes the prompts and turns the note after each example into a shell comment. */
function formatExamples(text: string): string {
  const [, ...lines] = text.split('\n');
  const examples = lines.map((line) => line.replace(/^ *(\$ )?/, '').replace(/(?<=\S {2,})(?=\S)/, '# '));
  return ['```sh', ...examples, '```'].join('\n');
}

/** Turns references to pages of the manual into links. */
function formatParagraph(text: string): string {
  return escapeHtml(text).replace(/\bdocs\/([\w/-]+\.md)/g, '[$&](../$1)');
}

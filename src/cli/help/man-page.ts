import type { Command } from 'commander';
import { readVersion } from '../../base/package.ts';
import { wrapLines } from '../terminal/output.ts';

/** Generates the raftkv(1) man page from the command definitions. */

/** Disables Commander's line wrapping, since the man page viewer does its own. */
const UNLIMITED_WIDTH = 10_000;
const LINE_LENGTH_MAX = 80;

/** Returns the man page as troff source, built from every command's help. */
export function manPage(program: Command, date: Date): string {
  const commands = program.createHelp().visibleCommands(program);
  return [
    `.TH RAFTKV 1 ${date.toISOString().slice(0, 10)} "raftkv ${readVersion()}" "User Commands"`,
    '.SH NAME',
    'raftkv \\- a replicated key-value store',
    '.SH SYNOPSIS',
    '.B raftkv',
    '.I command',
    '[options]',
    '.SH DESCRIPTION',
    formatParagraph(program.description()),
    ...helpEpilogue(program),
    '.SH COMMANDS',
    ...commands.flatMap((command) => commandSectionLines(command, 'raftkv')),
    '',
  ].join('\n');
}

function commandSectionLines(command: Command, parent: string): string[] {
  const help = command.createHelp();
  const name = `${parent} ${command.name()}`;
  // Omit --help, which every command has and which only repeats this page.
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help');
  const terms = [
    ...help
      .visibleArguments(command)
      .map((argument) => [help.argumentTerm(argument), help.argumentDescription(argument)]),
    ...options.map((option) => [help.optionTerm(option), help.optionDescription(option)]),
  ];
  return [
    `.SS "${escapeTroff(`${name} ${command.usage()}`)}"`,
    formatParagraph(command.description()),
    ...terms.flatMap(([term = '', description = '']) => [
      '.TP',
      `.B "${escapeTroff(term)}"`,
      formatParagraph(description),
    ]),
    ...helpEpilogue(command),
    ...help.visibleCommands(command).flatMap((each) => commandSectionLines(each, name)),
  ];
}

/** Formats the help text that follows the options. Examples keep their line breaks; the rest becomes paragraphs. */
function helpEpilogue(command: Command): string[] {
  let text = '';
  const help = command.configureHelp({ helpWidth: UNLIMITED_WIDTH });
  help.configureOutput({ writeOut: (part) => (text += part), getOutHelpWidth: () => UNLIMITED_WIDTH });
  command.outputHelp();
  const after = text.slice(command.helpInformation().length).trim();
  if (after === '') return [];
  return after.split(/\n{2,}/).flatMap((part) => {
    const [head = '', ...lines] = part.split('\n');
    if (!lines.some((line) => line.startsWith('  '))) return ['.PP', formatParagraph(part)];
    return ['.PP', escapeTroff(head), '.PP', '.nf', ...lines.map(escapeTroff), '.fi'];
  });
}

/** Formats a paragraph the way man page linters expect: each sentence starts a new line, and lines are short. */
function formatParagraph(text: string): string {
  const sentences = text.split(/(?<=[.:;]) +(?=[A-Z])|\n/);
  return sentences
    .flatMap((sentence) => wrapLines(sentence.split(' ').map(escapeTroff), ' ', LINE_LENGTH_MAX))
    .join('\n');
}

/** Escapes backslashes, hyphens (so they can be copied), quotes, and a leading `.` or `'` (a troff request). */
function escapeTroff(text: string): string {
  return text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll('"', '\\(dq')
    .replace(/^([.'])/, '\\&$1');
}

import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { shellQuote } from '../../base/shell.ts';
import { type Invocation, processInvocation } from './invocation.ts';

/** Messages suggest commands as `raftkv status`. This adapts them to the user's installation and configuration file. */

/** Listed here because `raftkv node` does not load the other commands. Without options, "raftkv node" is a noun. */
const WITH_CONFIG =
  '(?:archive|member|permissions|snapshot|upgrade) [a-z]+|node(?= --)|' +
  'bench|bundle|certs|changes|check|cli|copy|export|import|lock|recover|slowlog|spawn|status|top|undo|usage';
const WITHOUT_CONFIG = 'completion|init|log|man|snapshot inspect|--help|--version';
const COMMAND = new RegExp(
  `(?<=^|[\\s\`("])(?<!npx |yarn )raftkv (?:((?:${WITH_CONFIG})[^\`\n]* --config|${WITHOUT_CONFIG})|(${WITH_CONFIG}))\\b`,
  'g',
);

/** As in JSON, where a shortened value lacks its closing quote, or as in a shell, where it cannot be an apostrophe. */
const QUOTED = /"(?:[^"\\\n]|\\.)*"?|(?<![\w\\])'[^'\n]*'/g;

/** Leaves the text unchanged unless a person is likely to read it, because scripts may match it. */
export function withRunnableCommands(text: string, invocation = processInvocation()): string {
  return isForPerson(invocation) ? adaptCommands(text, text, invocation) : text;
}

/**
 * Like `withRunnableCommands`, for a message that may show users' text, which must stay as it is even if it looks like
 * a command. That is everything in quotes, the arguments of this process, and `unquoted`.
 */
export function adaptMessage(text: string, unquoted: readonly string[] = [], invocation = processInvocation()): string {
  if (!isForPerson(invocation)) return text;
  const hide = (found: string) => '_'.repeat(found.length);
  const args = process.argv.map((arg) => arg.replace(/^--[a-z-]+=/, ''));
  const literals = [...args, ...unquoted].filter((literal) => literal.includes('raftkv '));
  const ownText = literals.reduce((rest, literal) => rest.replaceAll(literal, hide), text).replace(QUOTED, hide);
  return adaptCommands(text, ownText, invocation);
}

function isForPerson({ isJson }: Invocation): boolean {
  const isNpx = process.env['npm_lifecycle_script']?.replaceAll('"', '') === 'raftkv';
  return !isJson && (process.stderr.isTTY || isNpx);
}

/** @param ownText a copy of `text` in which the parts that must not change are overwritten */
function adaptCommands(text: string, ownText: string, { config }: Invocation): string {
  const option = config === undefined ? '' : ` --config ${shellQuote(config)}`;
  let adapted = '';
  let end = 0;
  for (const { 0: command, 1: complete, index } of ownText.matchAll(COMMAND)) {
    const args = text.slice(index + 'raftkv'.length, index + command.length);
    adapted += text.slice(end, index) + findProgram() + args + (complete === undefined ? option : '');
    end = index + command.length;
  }
  return adapted + text.slice(end);
}

function findProgram(): string {
  // With Plug'n'Play, the command exists only in the environment that Yarn sets up.
  if (process.versions['pnp'] !== undefined) return 'yarn raftkv';
  // npm adds node_modules/.bin to the PATH of this process, but the user's shell does not have it.
  const path = (process.env['PATH'] ?? '').split(delimiter).filter((folder) => !folder.includes('node_modules'));
  if (path.some((folder) => existsSync(join(folder, 'raftkv')))) return 'raftkv';
  if (existsSync('node_modules/.bin/raftkv')) return 'npx raftkv';
  return ['node', ...process.execArgv, process.argv[1] ?? ''].map(shellQuote).join(' ');
}

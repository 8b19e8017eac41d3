import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { shellQuote } from '../../base/shell.ts';
import { processInvocation } from './invocation.ts';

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

/** Leaves the text unchanged unless a person is likely to read it, because scripts may match it. */
export function withRunnableCommands(text: string, invocation = processInvocation()): string {
  const isNpx = process.env['npm_lifecycle_script']?.replaceAll('"', '') === 'raftkv';
  if (invocation.isJson || !(process.stderr.isTTY || isNpx)) return text;
  const option = invocation.config === undefined ? '' : ` --config ${shellQuote(invocation.config)}`;
  return text.replace(COMMAND, (_, complete?: string, name = '') => `${findProgram()} ${complete ?? name + option}`);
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

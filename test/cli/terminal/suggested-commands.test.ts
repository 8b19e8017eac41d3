import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { createProgram } from '../../../src/cli/program.ts';
import type { Command } from '../../../src/cli/terminal/command.ts';
import { adaptMessage, withRunnableCommands } from '../../../src/cli/terminal/suggested-commands.ts';

beforeEach(() => {
  vi.stubEnv('npm_lifecycle_script', 'raftkv');
  vi.stubEnv('PATH', '');
});

afterEach(() => {
  vi.unstubAllEnvs();
});

const adapt = (text: string) =>
  withRunnableCommands(text, { config: 'five.json' }).replace(
    withRunnableCommands('raftkv man').replace(/ man$/, ''),
    'PROGRAM',
  );

function listCommands(parent: Command, prefix = ''): [string, Command][] {
  return parent.commands.flatMap((command) => {
    const name = prefix + command.name();
    return command.commands.length === 0 ? [[name, command]] : listCommands(command, `${name} `);
  });
}

it('adapts every command, and adds --config to those that accept it', () => {
  for (const [name, { options }] of listCommands(createProgram())) {
    const config = options.some(({ long }) => long === '--config') ? ' --config five.json' : '';
    expect(adapt(`Run \`raftkv ${name} --help\`.`)).toBe(`Run \`PROGRAM ${name}${config} --help\`.`);
  }
});

it('keeps the arguments of a command that names its configuration', () => {
  const args = "undo --prefix 'a raftkv status' --config /a.json --apply";
  expect(adapt(`  raftkv ${args}`)).toBe(`  PROGRAM ${args}`);
});

it.each([
  'the server is not a raftkv node',
  'a raftkv client',
  'npx raftkv top',
  'Start raftkv 0.5.0',
  '/var/lib/raftkv changes',
])('leaves "%s" unchanged', (text) => expect(withRunnableCommands(text)).toBe(text));

it("suggests Yarn under Plug'n'Play, where the command is on the PATH only for this process", () => {
  Object.defineProperty(process.versions, 'pnp', { value: '3', configurable: true });
  onTestFinished(() => void Reflect.deleteProperty(process.versions, 'pnp'));
  expect(withRunnableCommands('Run `raftkv status`.', {})).toBe('Run `yarn raftkv status`.');
});

it.each([
  '"note: run raftkv status first"',
  String.raw`"a \" raftkv top"`,
  String.raw`'it'\''s raftkv top'`,
  'unquoted raftkv top',
])("adapts a message's own commands, but not the user's text %s", (text) => {
  const invocation = { config: 'five.json' };
  const own = "The node's log has more; run `raftkv status`, and read the nodes' roles.";
  expect(adaptMessage(`${text}: ${own}`, ['unquoted raftkv top'], invocation)).toBe(
    `${text}: ${withRunnableCommands(own, invocation)}`,
  );
});

it('leaves JSON unchanged', () => {
  expect(withRunnableCommands('{"rerun":"raftkv undo"}', { isJson: true })).toBe('{"rerun":"raftkv undo"}');
});

import { expect, it } from 'vitest';
import { suggestCommandFor } from '../../../src/cli/help/suggestions.ts';
import { createProgram } from '../../../src/cli/program.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';

it.each([
  ['get a', 'cli get'],
  ['set a 1 --ttl 5', 'cli set'],
  ['backup file', 'snapshot save'],
  ['dump', 'snapshot save'],
  ['restore file', 'snapshot restore'],
])('`raftkv %s` suggests `raftkv %s`', async (line, command) => {
  const { code, stderr } = await runCommandInProcess(line.split(' '));
  expect(stderr).toContain(`Did you mean \`raftkv ${command}\`?`);
  expect(code).toBe(2);
});

it('no suggestion hides a real command', () => {
  expect(createProgram().commands.filter((command) => suggestCommandFor(command.name()) !== undefined)).toEqual([]);
});

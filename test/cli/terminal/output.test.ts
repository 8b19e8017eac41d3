import { expect, it, vi } from 'vitest';
import { printError } from '../../../src/cli/terminal/output.ts';

it('truncates a very long error line and reports its length', () => {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const path = `/${'a'.repeat(4_000)}`;
  printError(`unknown command ${'x'.repeat(120_000)}\n${path}`);
  expect(write.mock.calls).toEqual([[`unknown command ${'x'.repeat(184)}… (120016 characters)\n${path}\n`]]);
});

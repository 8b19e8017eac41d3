import { spawnSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { manPage } from '../../../src/cli/help/man-page.ts';
import { createProgram } from '../../../src/cli/program.ts';

const page = manPage(createProgram(), new Date('2026-12-21T00:00:00Z'));

/** Returns a tool's output for the man page, or null if the tool is not installed. */
function check(command: string, ...args: readonly string[]): string | null {
  const { error, stdout, stderr } = spawnSync(command, args, { input: page, encoding: 'utf8' });
  return error === undefined ? stdout + stderr : null;
}

describe('the manual page', () => {
  it('has every command with its options and examples', () => {
    expect(page).toMatch(/^\.TH RAFTKV 1 2026-12-21 "raftkv \d+\.\d+\.\d+(-[\w.]+)?"/);
    expect(page).toContain('.SS "raftkv member add [options] <id>"');
    expect(page).toContain('.B "\\-\\-learner"\nkeep the node a non\\-voting learner until');
    expect(page).toContain('\n  $ raftkv member remove 3\n');
  });

  const lint = check('mandoc', '-T', 'lint');
  it.skipIf(lint === null)(`passes the mandoc linter${lint === null ? ', which is not installed' : ''}`, () => {
    expect(lint).toBe('');
  });

  const warnings = check('groff', '-man', '-ww', '-z');
  it.skipIf(warnings === null)(
    `has no fault that groff finds${warnings === null ? ', which is not installed' : ''}`,
    () => {
      expect(warnings).toBe('');
    },
  );
});

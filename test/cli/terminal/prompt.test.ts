import { PassThrough } from 'node:stream';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { promptForLine, promptStreams } from '../../../src/cli/terminal/prompt.ts';
import { platformHas } from '../../support/platform.ts';

function openPrompt() {
  const input = new PassThrough();
  return { input, answer: promptForLine('Continue? ', { input, output: new PassThrough() }) };
}

describe('a prompt', () => {
  it.each([
    { key: 'Enter', typed: 'yes\r', expected: 'yes' },
    { key: 'Ctrl-C', typed: 'yes\x03', expected: null },
    { key: 'Ctrl-D', typed: '\x04', expected: null },
  ])('returns $expected after $key, and stops reading', async ({ typed, expected }) => {
    const { input, answer } = openPrompt();
    input.write(typed);
    expect(await answer).toBe(expected);
    expect(input.isPaused()).toBe(true);
  });

  it.runIf(platformHas('POSIX signals'))('keeps reading after Ctrl-Z and fg', async () => {
    vi.stubEnv('TERM', 'xterm');
    onTestFinished(() => void vi.unstubAllEnvs());
    const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
    const { input, answer } = openPrompt();
    input.write('y\x1a');
    await expect.poll(() => kill).toHaveBeenCalledWith(process.pid, 'SIGTSTP');
    process.emit('SIGCONT');
    expect(input.isPaused()).toBe(false);
    input.write('es\r');
    expect(await answer).toBe('yes');
  });

  it('goes to stderr if stdout is redirected', () => {
    const { isTTY } = process.stdout;
    onTestFinished(() => void Object.assign(process.stdout, { isTTY }));
    process.stdout.isTTY = false;
    expect(promptStreams().output).toBe(process.stderr);
  });
});

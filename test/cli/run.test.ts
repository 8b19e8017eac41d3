import { expect, it, onTestFinished, vi } from 'vitest';
import { newProgram, runAsProcess } from '../../src/cli/run.ts';
import { setProcessInvocation } from '../../src/cli/terminal/invocation.ts';

vi.mock('../../src/cli/terminal/signals.ts', () => ({ watchLauncher() {} }));

it('runs a command on a runtime that reports Node.js 24 but cannot set V8 flags, as Bun does', async () => {
  onTestFinished(() => {
    vi.restoreAllMocks();
    setProcessInvocation({});
  });
  vi.spyOn(process, 'versions', 'get').mockReturnValue({ ...process.versions, node: '24.3.0' });
  vi.spyOn(process.getBuiltinModule('node:v8'), 'setFlagsFromString').mockImplementation(() => {
    throw new Error('node:v8 setFlagsFromString is not yet implemented in Bun');
  });
  const action = vi.fn();
  const program = newProgram();
  program.command('greet').action(action);
  expect(await runAsProcess(program, ['greet'])).toBeNull();
  expect(action).toHaveBeenCalledOnce();
});

import { runProcess } from './terminal/standard-streams.ts';

/**
 * The entry point of `raftkv cli`, `lock` and `status`. Scripts call them in loops, so the build bundles them into one
 * file. bin/raftkv.js has the same list.
 */

runProcess(async (args) => {
  const { newProgram, runAsProcess } = await import('./run.ts');
  const { addCliCommand } = await import('./definitions/cli.ts');
  const { addLockCommand } = await import('./definitions/lock.ts');
  const { addStatusCommand } = await import('./definitions/status.ts');
  const program = newProgram();
  addCliCommand(program);
  addLockCommand(program);
  addStatusCommand(program);
  return runAsProcess(program, args);
});

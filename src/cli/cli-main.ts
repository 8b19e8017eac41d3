import { runProcess } from './terminal/standard-streams.ts';

/** The entry point of `raftkv cli`. Scripts call it in loops, so the build bundles it into one file. */

runProcess(async (args) => {
  const { newProgram, runAsProcess } = await import('./run.ts');
  const { addCliCommand } = await import('./definitions/cli.ts');
  const program = newProgram();
  addCliCommand(program);
  return runAsProcess(program, args);
});

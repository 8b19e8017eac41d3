import { runProcess } from './terminal/standard-streams.ts';

/** The entry point of the `raftkv` command. It must import nothing else statically: see `runProcess`. */

runProcess(async (args) => {
  const { createProgram } = await import('./program.ts');
  const { runAsProcess } = await import('./run.ts');
  return runAsProcess(createProgram(), args);
});

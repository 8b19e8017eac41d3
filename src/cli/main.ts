import { runProcess } from './terminal/standard-streams.ts';

/** The entry point of the `raftkv` command. It must import nothing else statically: see `runProcess`. */

runProcess(async (args) => (await import('./program.ts')).runProgram(args));

import { createProgram } from './program.ts';
import { runCommandLine } from './run.ts';
import { watchLauncher } from './terminal/signals.ts';

/** The entry point of the `raftkv` command. */

watchLauncher();
const exitCode = await runCommandLine(createProgram(), process.argv.slice(2));
if (exitCode !== null) process.exit(exitCode);

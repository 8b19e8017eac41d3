import { createProgram } from './program.ts';
import { runCommandLine } from './run.ts';

/** The entry point of the `raftkv` command. */

const exitCode = await runCommandLine(createProgram(), process.argv.slice(2));
if (exitCode !== null) process.exit(exitCode);

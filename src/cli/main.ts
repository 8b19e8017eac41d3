import { createProgram } from './program.ts';
import { runCommandLine } from './run.ts';
import { setProcessInvocation } from './terminal/invocation.ts';
import { watchLauncher } from './terminal/signals.ts';
import { shareStandardStreams } from './terminal/standard-streams.ts';

/** The entry point of the `raftkv` command. */

shareStandardStreams();
watchLauncher();
const exitCode = await runCommandLine(createProgram(), process.argv.slice(2), setProcessInvocation);
if (exitCode !== null) process.exit(exitCode);

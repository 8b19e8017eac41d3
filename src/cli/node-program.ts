import { runNode } from '../node/run-node.ts';
import { nodeCommand } from './commands/node.ts';
import { withNodeCommand } from './node-usage.ts';
import { newProgram, runCommandLine } from './run.ts';

/** Runs `raftkv node`, without the other commands, whose code would make each start longer. */
export function runNodeProgram(args: readonly string[]): Promise<number | null> {
  const program = withNodeCommand(newProgram(), (options) => nodeCommand(options, runNode));
  return runCommandLine(program, args);
}

import { runNode } from '../node/run-node.ts';
import { nodeCommand } from './commands/node.ts';
import { withNodeCommand } from './definitions/node.ts';
import { newProgram, runAsProcess } from './run.ts';

/** Runs `raftkv node` without loading the other commands, which would slow down every node's startup. */
export function runNodeProgram(args: readonly string[]): Promise<number | null> {
  const program = withNodeCommand(newProgram(), (options) => nodeCommand(options, runNode));
  return runAsProcess(program, args);
}

import { FAILED_EXPORT_MARKER } from '../../src/cli/files/pipe-output.ts';
import { createProgram } from '../../src/cli/program.ts';
import { runCommandLine } from '../../src/cli/run.ts';
import { isPipe } from '../../src/cli/terminal/capabilities.ts';
import { EXIT_OK } from '../../src/cli/terminal/output.ts';
import type { CommandResult } from './node-process.ts';

/**
 * Runs `raftkv` with these arguments inside the test process, which avoids the startup cost of a new one. Concurrent
 * commands are serialized, because they share the process's output and exit code.
 */
export function runCommandInProcess(args: readonly string[]): Promise<CommandResult> {
  const result = previous.then(() => run(args));
  previous = result;
  return result;
}

let previous: Promise<unknown> = Promise.resolve();

async function run(args: readonly string[]): Promise<CommandResult> {
  const stdout = capture(process.stdout);
  const stderr = capture(process.stderr);
  const before = process.exitCode;
  process.exitCode = EXIT_OK;
  const code = (await runCommandLine(createProgram(), args)) ?? Number(process.exitCode);
  process.exitCode = before;
  // On Windows, this process's own output is a pipe, which a failed export marks. The captured output is not one.
  const output = code !== EXIT_OK && isPipe(1) ? stdout.end().replace(FAILED_EXPORT_MARKER, '') : stdout.end();
  return { code, stdout: output, stderr: stderr.end() };
}

/** Captures writes to the stream until `end` is called, which returns them. */
function capture(stream: NodeJS.WriteStream) {
  const { write } = stream;
  const chunks: Buffer[] = [];
  stream.write = (chunk: string | Uint8Array) => {
    chunks.push(Buffer.from(chunk as string));
    return true;
  };
  return {
    end() {
      stream.write = write;
      return Buffer.concat(chunks).toString();
    },
  };
}

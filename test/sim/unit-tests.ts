import { spawn } from 'node:child_process';
import { join, relative } from 'node:path';
import type { JsonTestResults } from 'vitest/reporters';
import { SEED } from '../support/seed.ts';
import { root } from './mutants/patched.ts';

interface TestReport {
  readonly failedTests: number;
  readonly totalTests: number;
  /** The failed files, including those that could not be loaded. */
  readonly failures: readonly { readonly file: string; readonly problem: string }[];
}

/** Runs unit tests in `project`, which is the repository or a copy of it. */
export async function runUnitTests(args: readonly string[], project: string, seed = SEED): Promise<TestReport> {
  const argv = [join(root, 'node_modules/vitest/vitest.mjs'), 'run', ...args, '--reporter=json'];
  const output = await outputOf(argv, project, { ...process.env, RAFTKV_SEED: `${seed}` });
  const report: JsonTestResults = JSON.parse(output.slice(output.indexOf('{"numTotalTestSuites"')));
  const failures = report.testResults
    .filter(({ status }) => status === 'failed')
    .map(({ name, message, assertionResults }) => {
      const test = assertionResults.find(({ status }) => status === 'failed');
      const problem = test === undefined ? message : `${test.fullName}: ${test.failureMessages?.[0]}`;
      // A saved finding must not name the paths of this machine.
      return {
        file: relative(project, name),
        problem: problem.replaceAll(/\n +at .*/g, '').replaceAll(join(project, '/'), ''),
      };
    });
  return { failedTests: report.numFailedTests, totalTests: report.numTotalTests, failures };
}

/** Runs Node.js, and returns its standard output whatever the exit code. */
export async function outputOf(args: readonly string[], cwd: string, env = process.env): Promise<string> {
  const child = spawn(process.execPath, args, { cwd, env, stdio: ['ignore', 'pipe', 'ignore'] });
  let output = '';
  for await (const text of child.stdout.setEncoding('utf8')) output += text;
  return output;
}

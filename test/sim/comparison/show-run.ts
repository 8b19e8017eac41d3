import type { Outcome } from './execute.ts';

/** Prints the costs of one run of a program, with a line for each flow. */
export function showRun(name: string, { isFinished, brokenPromise, bytes, flows }: Outcome): void {
  console.log(`${name}: ${brokenPromise ?? (isFinished ? `${bytes} bytes` : 'not finished')}`);
  for (const { calls, totalMs, slowestMs, functionRuns, failure } of flows) {
    const completed = calls.filter(({ status }) => status === 'done' || status === 'refused').length;
    const times = `mean ${Math.round(totalMs / calls.length)} ms, slowest ${Math.round(slowestMs)} ms`;
    const costs = `${completed} of ${calls.length} calls, ${times}, ${functionRuns} function runs`;
    console.log(`  ${costs}${failure === null ? '' : `; ${failure}`}`);
  }
}

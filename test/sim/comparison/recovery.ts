/** The promise that every overload ends: a load that the link carries is carried again after any spike or outage. */
import { isFlawless, type Outcome } from './execute.ts';
import type { Program } from './program.ts';

/** The manual allows one and a half timeouts, from when the last call of a spike has timed out. */
const RECOVERY_TIMEOUTS = 3;
/** A load is carried if no call needs more of the timeout than this. Otherwise its backlog may be growing slowly. */
const SHARE_OF_TIMEOUT_MAX = 0.5;
/** A backlog drains only with spare capacity. Large transactions on one key can need all of a half-idle link. */
const HEADROOM_FACTOR = 1.2;

/** Describes a steady call that fails after the time for recovery, although none would without the disturbance. */
export function findLastingOverload(program: Program, run: (program: Program) => Outcome): string | null {
  const { flows, steadyFlows, fault, faultCount, timeoutMs } = program;
  if (steadyFlows.length === 0) return null;
  const isSteady = ({ name }: { name: string }) => steadyFlows.includes(name);
  const burstsMs = flows.filter((flow) => !isSteady(flow)).map(({ startMs }) => startMs);
  const endMs = Math.max(...burstsMs, fault ? fault.atMs + (2 * faultCount - 1) * fault.forMs : 0);
  const failed = run(program)
    .flows.flatMap(({ calls }) => calls)
    .filter(({ status, madeAtMs }) => status === 'failed' && madeAtMs >= endMs + RECOVERY_TIMEOUTS * timeoutMs);
  if (failed.length === 0) return null;
  const link = { ...program.link, bytesPerMs: program.link.bytesPerMs / HEADROOM_FACTOR };
  const undisturbed = run({ ...program, link, flows: flows.filter(isSteady), fault: null });
  const isCarried = undisturbed.flows.every(({ slowestMs }) => slowestMs <= SHARE_OF_TIMEOUT_MAX * timeoutMs);
  if (!isFlawless(undisturbed) || !isCarried) return null;
  return `${failed.length} calls fail ${RECOVERY_TIMEOUTS} timeouts or more after the disturbance: ${failed.at(-1)?.failure}`;
}

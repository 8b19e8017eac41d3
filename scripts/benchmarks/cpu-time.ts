import { readFileSync } from 'node:fs';

/** The CPU time of one or more processes since they started. */
export interface CpuTimes {
  readonly userUs: number;
  readonly systemUs: number;
  /** The user and system time of the event loop threads alone. */
  readonly mainThreadUs: number;
}

/** `/proc` counts in hundredths of a second (`USER_HZ`), regardless of the kernel's tick rate. */
const CLOCK_TICK_US = 10_000;

export function cpuOf(pid: number): CpuTimes {
  const [userUs, systemUs] = times(`/proc/${pid}/stat`);
  const [mainUserUs, mainSystemUs] = times(`/proc/${pid}/task/${pid}/stat`);
  return { userUs, systemUs, mainThreadUs: mainUserUs + mainSystemUs };
}

/** Reads fields 14 and 15 of proc_pid_stat(5). Field 2 is a name in parentheses that may contain spaces. */
function times(file: string): readonly [userUs: number, systemUs: number] {
  const text = readFileSync(file, 'latin1');
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return [Number(fields[11]) * CLOCK_TICK_US, Number(fields[12]) * CLOCK_TICK_US];
}

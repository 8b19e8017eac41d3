import { previewValue } from '../../base/errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { printWarning } from '../terminal/command.ts';
import type { Member, StopListener } from './process-tree.ts';

/** Warns about what a user would not expect of a stopped command. */

/** Keeps the warning about a server with many workers to a line or two. */
const NAMED_PROCESSES_MAX = 5;

export class StopReport implements StopListener {
  /** Whether the command has exited by itself, so that nobody has asked for its processes to be stopped. */
  areLeftovers = false;
  readonly #signaled = new Map<number, Member>();
  /** Windows never shows processes, which the guide says. */
  #mayWarnOfHidden = thisPlatform.canSendSignals;

  onSignaled(member: Member): void {
    this.#signaled.set(member.pid, member);
    if (member.name !== undefined || !this.#mayWarnOfHidden) return;
    this.#mayWarnOfHidden = false;
    printWarning("/proc does not show all of the command's processes, so some of its children may not be stopped");
  }

  onUnkillable(member: Member): void {
    printWarning(`waiting for ${describe(member)}, which this user is not permitted to stop`);
  }

  finish(hasSurvivors: boolean): void {
    const stopped = [...this.#signaled.values()];
    if (this.areLeftovers && stopped.length > 0) {
      const names = stopped.slice(0, NAMED_PROCESSES_MAX).map(describe).join(', ');
      const more = stopped.length > NAMED_PROCESSES_MAX ? ` and ${stopped.length - NAMED_PROCESSES_MAX} more` : '';
      printWarning(`stopped what the command left running: ${names}${more}. To let that run on, use --keep-leftovers`);
    }
    if (hasSurvivors)
      printWarning('a process that the command started is still running, because /proc does not show it');
  }
}

function describe({ pid, name }: Member): string {
  if (pid < 0) return `process group ${-pid}`;
  return name === undefined ? `process ${pid}` : `${previewValue(name)} (pid ${pid})`;
}

/** Ways to make a link or a process slow without breaking it. */

/** A container that is limited to a tenth of a core runs like this under Linux's default scheduling period. */
export const THROTTLE = { runningMs: 10, periodMs: 100 } as const;

interface Processes {
  pid(id: number): number;
  isRunning(id: number): boolean;
}

/** Stops the node's process for most of each period, until the returned function is called. */
export function throttle(cluster: Processes, id: number, runningMs: number = THROTTLE.runningMs): () => void {
  const signal = (name: NodeJS.Signals) => cluster.isRunning(id) && process.kill(cluster.pid(id), name);
  let timer: NodeJS.Timeout;
  const enter = (isStopped: boolean) => {
    signal(isStopped ? 'SIGSTOP' : 'SIGCONT');
    timer = setTimeout(enter, isStopped ? THROTTLE.periodMs - runningMs : runningMs, !isStopped);
  };
  enter(true);
  return () => {
    clearTimeout(timer);
    signal('SIGCONT');
  };
}

/** Returns a function that runs each action after its delay, but never before an earlier one, as TCP delivers data. */
export function createDelayQueue(): (delayMs: number, action: () => void) => void {
  const queue: { isDue: boolean; action(): void }[] = [];
  return (delayMs, action) => {
    const entry = { isDue: false, action };
    queue.push(entry);
    const release = () => {
      entry.isDue = true;
      while (queue[0]?.isDue) queue.shift()?.action();
    };
    if (delayMs === 0) release();
    else setTimeout(release, delayMs);
  };
}

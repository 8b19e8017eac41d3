/** The commands of free play as a timeline, on which only `run` commands take time. */

/** Returns 0 for any other command. */
export const durationMsOf = (command: string | undefined): number =>
  Number(/^run (\d+)$/.exec(command ?? '')?.[1] ?? 0);

export const totalMsOf = (commands: readonly string[]): number =>
  commands.reduce((sum, command) => sum + durationMsOf(command), 0);

/** Extends a final `run` instead of adding another, which keeps links short. */
export function withTimePassed(commands: readonly string[], ms: number): string[] {
  const lastMs = durationMsOf(commands.at(-1));
  return [...(lastMs === 0 ? commands : commands.slice(0, -1)), `run ${lastMs + ms}`];
}

/** Returns the commands up to `ms` after the first one, including those entered at that moment. */
export function cutAt(commands: readonly string[], ms: number): string[] {
  const kept: string[] = [];
  let leftMs = ms;
  for (const command of commands) {
    const durationMs = durationMsOf(command);
    if (durationMs > leftMs) return leftMs > 0 ? [...kept, `run ${leftMs}`] : kept;
    kept.push(command);
    leftMs -= durationMs;
  }
  return kept;
}

/** Takes back the last command, or at most `ms` of it if it is a `run`. */
export function undo(commands: readonly string[], ms: number): string[] {
  const leftMs = durationMsOf(commands.at(-1)) - ms;
  return [...commands.slice(0, -1), ...(leftMs > 0 ? [`run ${leftMs}`] : [])];
}

/** Maps commands that users of other stores are likely to try to their raftkv equivalents. */

export const ITEM_COMMANDS = [
  'get',
  'set',
  'add',
  'cas',
  'delete',
  'incr',
  'decr',
  'touch',
  'keys',
  'list',
  'locks',
  'follow',
  'watch',
];

const COMMANDS_BY_GUESS: readonly (readonly [guesses: readonly string[], command: string])[] = [
  ...ITEM_COMMANDS.map((name) => [[name], `cli ${name}`] as const),
  [['flock', 'mutex', 'elect'], 'lock'],
  [['put'], 'cli set'],
  [['del', 'rm'], 'cli delete'],
  [['ls', 'scan'], 'cli keys'],
  [['shell', 'repl', 'begin', 'txn'], 'cli'],
  [['backup', 'save', 'dump'], 'snapshot save'],
  [['restore', 'load'], 'snapshot restore'],
  [['inspect', 'verify'], 'snapshot inspect'],
  [['start', 'run', 'serve', 'server', 'up'], 'spawn'],
  [['health', 'info', 'ping'], 'status'],
  [['members', 'nodes'], 'member list'],
  [['join'], 'member add'],
  [['migrate'], 'copy'],
  [['benchmark'], 'bench'],
  [['version'], '--version'],
  [['help'], '--help'],
];

/** Returns the arguments that the user probably meant by `raftkv <guess>`. */
export function suggestCommandFor(guess: string): string | undefined {
  return COMMANDS_BY_GUESS.find(([guesses]) => guesses.includes(guess))?.[1];
}

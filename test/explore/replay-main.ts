import { relative } from 'node:path';
import { Command } from 'commander';
import { formatCountWithNoun } from '../../src/base/format.ts';
import { FIXED, listFindings, OPEN, readFinding } from './findings.ts';
import { type ReplayOptions, replay } from './replay.ts';

const command = new Command('npm run findings --')
  .description('Replay saved findings. Fails if one still occurs, or is still filed as open.')
  .argument('[findings...]', '`open`, `fixed` or files (default: open and fixed)')
  .option('--as-found', 'test the source that had the problem, instead of the working tree', false)
  .option('--verbose', 'print the costs of each run of a program', false)
  .parse();

const FOLDERS = new Map(Object.entries({ open: OPEN, fixed: FIXED }));
const paths = (command.args.length > 0 ? command.args : [...FOLDERS.keys()]).flatMap((name) => {
  const folder = FOLDERS.get(name);
  return folder === undefined ? relative('', name) : listFindings(folder).map((path) => relative('', path));
});
const open = new Set(listFindings(OPEN).map((path) => relative('', path)));

let failed = 0;
for (const [path, finding] of readAll()) {
  const problem = await replay(finding, command.opts<ReplayOptions>());
  if (problem !== null) console.log(`${path} FAILED:\n${problem.replace(/^/gm, '  ')}\n`);
  else if (open.has(path)) console.log(`${path} passes. If its cause is fixed, move it to ${relative('', FIXED)}`);
  else console.log(`${path} passes`);
  if (problem !== null || open.has(path)) failed++;
}
console.log(`${formatCountWithNoun(paths.length, 'finding')}, ${failed} open or failing`);
process.exitCode = failed === 0 ? 0 : 1;

function readAll() {
  try {
    return paths.map((path) => [path, readFinding(path)] as const);
  } catch (error) {
    return command.error(error instanceof Error ? error.message : String(error), { exitCode: 2 });
  }
}

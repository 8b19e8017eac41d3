import { basename, dirname, relative, resolve } from 'node:path';
import { Command } from 'commander';
import { formatCountWithNoun } from '../../src/base/format.ts';
import { FIXED, type Finding, KNOWN, listFindings, OPEN, readFinding } from './findings.ts';
import { replay } from './replay.ts';
import { describeKnown, findHarm } from './triage.ts';

const NOTES = `
A finding of "clients" or "fleets" holds its whole program. The others name a seed and a commit, whose test/ runs
against today's src/. Any change of timing can hide those, so their fix also needs a test or a planted bug. Delete such
a file once its simulator no longer runs with the source.

With --as-found, a finding of "clients" is compared with the releases in its "against" field. If those have the same
bug, list a release with the fix instead.`;

const command = new Command('npm run findings --')
  .description('Replay and classify saved findings. Fails if one is open, has returned, or has become worse.')
  .argument('[findings...]', '`open`, `known`, `fixed` or files (default: all)')
  .option('--as-found', 'test the source that had the problem, instead of the working tree', false)
  .option('--verbose', 'print the costs of each run of a program', false)
  .addHelpText('after', NOTES)
  .parse();

const FOLDERS = new Map(Object.entries({ open: OPEN, known: KNOWN, fixed: FIXED }));
const paths = (command.args.length > 0 ? command.args : [...FOLDERS.keys()]).flatMap((name) => {
  const folder = FOLDERS.get(name);
  return folder === undefined ? relative('', name) : listFindings(folder).map((path) => relative('', path));
});
const options = command.opts<{ asFound: boolean; verbose: boolean }>();

let failed = 0;
for (const [path, finding] of readAll()) if (!(await check(path, finding))) failed++;
console.log(`${formatCountWithNoun(paths.length, 'finding')}, ${failed} open or failing`);
process.exitCode = failed === 0 ? 0 : 1;

/** Prints the verdict, and returns whether the finding passes. */
async function check(path: string, finding: Finding): Promise<boolean> {
  const folder = basename(dirname(resolve(path)));
  const problem = await replay(finding, options);
  if (problem === null) {
    console.log(
      `${path} passes${folder === 'fixed' ? '' : `. If its cause is fixed, move it to ${relative('', FIXED)}`}`,
    );
    return folder !== 'open';
  }
  const harm = 'seed' in finding ? problem : await findHarm(finding, options.asFound);
  if (harm === null && folder === 'known') {
    console.log(`${path} is known, and no worse`);
    return true;
  }
  const verdict = harm === null ? `In ${relative('', KNOWN)}, it ${describeKnown(problem)}` : 'It blocks a release';
  console.log(`${path} FAILED. ${verdict}:\n${(harm ?? problem).replace(/^/gm, '  ')}\n`);
  return false;
}

function readAll() {
  try {
    return paths.map((path) => [path, readFinding(path)] as const);
  } catch (error) {
    return command.error(error instanceof Error ? error.message : String(error), { exitCode: 2 });
  }
}

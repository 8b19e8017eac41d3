import { execFileSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { formatCountWithNoun } from '../../src/base/format.ts';
import { root } from '../sim/mutants/patched.ts';
import { EXPLORERS } from './explorers.ts';
import { type Finding, saveFinding } from './findings.ts';
import { blocksRelease, describeKnown } from './triage.ts';

/** A bug that every seed finds would otherwise fill the directory. */
const FINDINGS_PER_EXPLORER_MAX = 10;
/** Leaves room for the following seeds within 32 bits, which is all that fast-check uses. */
const FIRST_SEED_MAX = 2 ** 30;
const EXIT_USAGE = 2;

type Explorer = Finding['explorer'];

const options = new Command('npm run explore --')
  .description('Run the simulators and the generated tests with fresh seeds, and save each finding.')
  .option('--minutes <number>', 'how long to explore; the explorers get equal parts', positiveNumber, 30)
  .addOption(new Option('--only <explorer...>', 'run only these').choices(Object.keys(EXPLORERS)))
  .option('--from <seed>', 'the first seed (default: random)', positiveInteger)
  .option('--seeds <number>', 'stop each explorer after this many seeds', positiveInteger)
  .option('--out <directory>', 'where to create `open` and `known`', relative('', import.meta.dirname))
  // Exit code 1 means that a finding blocks a release.
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : EXIT_USAGE))
  .parse()
  .opts<{ minutes: number; only?: Explorer[]; from?: number; seeds?: number; out: string }>();

const git = (...args: string[]) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
if (git('status', '--porcelain', '--', 'src', 'test', ':!test/explore/*.json') !== '') {
  console.error('A finding names the commit that has it. Commit your changes to src/ and test/ first.');
  process.exit(EXIT_USAGE);
}

// Fails now, and not after an hour, when there is a finding to save.
mkdirSync(options.out, { recursive: true });

const foundIn = git('rev-parse', '--short=8', 'HEAD');
const firstSeed = options.from ?? randomInt(1, FIRST_SEED_MAX);
const explorers = options.only ?? (Object.keys(EXPLORERS) as Explorer[]);
const startMs = performance.now();
let total = 0;
console.log(`exploring ${foundIn} from seed ${firstSeed}`);
for (const [index, explorer] of explorers.entries())
  total += await explore(explorer, startMs + ((index + 1) / explorers.length) * options.minutes * 60_000);
console.log(`${formatCountWithNoun(total, 'blocking finding')}. To replay a finding: npm run findings -- FILE`);
process.exitCode = total === 0 ? 0 : 1;

/** Runs at least one seed, however late it starts. Returns the number of findings that block a release. */
async function explore(explorer: Explorer, deadlineMs: number): Promise<number> {
  const found: { name: string; path: string; finding: Finding; check: string }[] = [];
  let seeds = 0;
  const isOver = () =>
    seeds === options.seeds ||
    found.length >= FINDINGS_PER_EXPLORER_MAX ||
    (seeds > 0 && performance.now() > deadlineMs);
  await EXPLORERS[explorer]({
    foundIn,
    nextSeed: () => (isOver() ? null : firstSeed + seeds++),
    report(seed, finding, check = '') {
      const name = `${finding.explorer === 'tests' ? `tests-${basename(finding.file, '.test.ts')}` : explorer}-${seed}`;
      // Saved before it is classified, so that an interruption loses nothing.
      const path = saveFinding(join(options.out, 'open'), name, finding);
      found.push({ name, path, finding, check });
      console.log(`${name}: ${finding.problem}`);
    },
  });
  console.log(`${explorer}: ${formatCountWithNoun(seeds, 'seed')}, ${formatCountWithNoun(found.length, 'finding')}`);
  let blocking = 0;
  for (const { name, path, finding, check } of found) {
    if (await blocksRelease(finding, check)) {
      blocking++;
      console.log(`${path} blocks a release`);
    } else {
      console.log(`${saveFinding(join(options.out, 'known'), name, finding)} ${describeKnown(finding.problem)}`);
      rmSync(path);
    }
  }
  return blocking;
}

function positiveNumber(text: string): number {
  if (!(Number(text) > 0)) throw new InvalidArgumentError('It must be a positive number.');
  return Number(text);
}

function positiveInteger(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('It must be a positive integer.');
  return Number(text);
}

import { execFileSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { basename, relative } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { formatCountWithNoun } from '../../src/base/format.ts';
import { root } from '../sim/mutants/patched.ts';
import { EXPLORERS } from './explorers.ts';
import { type Finding, OPEN, saveFinding } from './findings.ts';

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
  .option('--out <directory>', 'where to save the findings', relative('', OPEN))
  // Exit code 1 means that there are findings.
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : EXIT_USAGE))
  .parse()
  .opts<{ minutes: number; only?: Explorer[]; from?: number; seeds?: number; out: string }>();

const git = (...args: string[]) => execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
if (git('status', '--porcelain', '--', 'src', 'test', ':!test/explore/open', ':!test/explore/fixed') !== '') {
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
console.log(total === 0 ? 'no findings' : `${total} saved in ${options.out}. To replay one: npm run findings -- FILE`);
process.exitCode = total === 0 ? 0 : 1;

/** Runs at least one seed, however late it starts. Returns the number of findings. */
async function explore(explorer: Explorer, deadlineMs: number): Promise<number> {
  let [seeds, findings] = [0, 0];
  const isOver = () =>
    seeds === options.seeds || findings >= FINDINGS_PER_EXPLORER_MAX || (seeds > 0 && performance.now() > deadlineMs);
  await EXPLORERS[explorer]({
    foundIn,
    nextSeed: () => (isOver() ? null : firstSeed + seeds++),
    report(seed, finding) {
      const name = finding.explorer === 'tests' ? `tests-${basename(finding.file, '.test.ts')}` : explorer;
      findings++;
      console.log(`${saveFinding(options.out, `${name}-${seed}`, finding)}: ${finding.problem}`);
    },
  });
  console.log(`${explorer}: ${formatCountWithNoun(seeds, 'seed')}, ${formatCountWithNoun(findings, 'finding')}`);
  return findings;
}

function positiveNumber(text: string): number {
  if (!(Number(text) > 0)) throw new InvalidArgumentError('It must be a positive number.');
  return Number(text);
}

function positiveInteger(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('It must be a positive integer.');
  return Number(text);
}

/**
 * Compares raftkv with other stores on this machine, and prints the table of docs/reference/benchmarks.md, which also
 * lists the options and the required packages. Progress goes to stderr.
 */
import { parseArgs } from 'node:util';
import { buildGenerator, measure, supports, warmUp } from './generator.ts';
import { formatRates, formatReport, type Settings } from './report.ts';
import { measureInTurns } from './rounds.ts';
import { SYSTEMS, type System } from './systems.ts';
import { WORKLOADS, type Workload } from './workloads.ts';

const { values: options } = parseArgs({
  args: process.argv.slice(3),
  options: {
    rounds: { type: 'string', default: '6' },
    seconds: { type: 'string', default: '2' },
    warmup: { type: 'string', default: '30' },
    'value-bytes': { type: 'string', default: '100' },
    systems: { type: 'string' },
    only: { type: 'string' },
  },
});

function exitWithUsageError(message: string): never {
  console.error(message);
  process.exit(2);
}

function integerOption(name: 'rounds' | 'seconds' | 'warmup' | 'value-bytes', min: number): number {
  const value = Number(options[name]);
  if (!Number.isInteger(value) || value < min) exitWithUsageError(`--${name} must be an integer of at least ${min}.`);
  return value;
}

/** Returns the choices that a comma-separated option selects, or all of them if the option is absent. */
function selectOption<T extends { readonly id: string }>(name: 'systems' | 'only', choices: readonly T[]): T[] {
  const known = choices.map(({ id }) => id);
  const selected = options[name]?.split(',') ?? known;
  const unknown = selected.find((id) => !known.includes(id));
  if (unknown !== undefined) exitWithUsageError(`--${name}: unknown "${unknown}". Choose from ${known.join(', ')}.`);
  return choices.filter(({ id }) => selected.includes(id));
}

async function measureRow(systems: readonly System[], workload: Workload, settings: Settings): Promise<string[]> {
  const columns = await measureInTurns(systems, settings.rounds, async (system, round) => {
    if (!supports(system, workload)) return null;
    const rate = await measure(system, workload, { ...settings, round });
    console.error(`${workload.label}, round ${round}, ${system.name}: ${Math.round(rate)} per second`);
    return rate;
  });
  return [workload.label, ...columns.map((rates) => formatRates(rates.filter((rate) => rate !== null)))];
}

const settings: Settings = {
  rounds: integerOption('rounds', 1),
  seconds: integerOption('seconds', 1),
  valueBytes: integerOption('value-bytes', 1),
};
const warmUpSeconds = integerOption('warmup', 0);
const starters = selectOption('systems', SYSTEMS);
const workloads = selectOption('only', WORKLOADS);

await buildGenerator();
const systems: System[] = [];
for (const { id, start } of starters) {
  console.error(`Starting and warming up ${id}`);
  const system = await start();
  await warmUp(system, warmUpSeconds, settings.valueBytes);
  systems.push(system);
}
const rows: string[][] = [];
for (const workload of workloads) rows.push(await measureRow(systems, workload, settings));
console.log(formatReport('Operations per second', systems, rows, settings));
// The servers would keep the event loop alive. Exiting stops them.
process.exit();

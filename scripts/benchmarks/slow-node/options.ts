import { parseArgs } from 'node:util';
import { CONTROLS, FAULTS } from './cases.ts';

const ROLES = ['leader', 'follower'] as const;
export type Role = (typeof ROLES)[number];

const namesOf = (cases: readonly { readonly name: string }[]) => cases.map(({ name }) => name);

const USAGE = `Usage: npm run bench -- slow-node [options]

  --only <list>     faults: ${namesOf(FAULTS)} (default: all three)
                    controls: ${namesOf(CONTROLS)}, or "controls" for all
  --roles <list>    the slow node's role: ${ROLES} (default: both)
  --rtt <ms>        round trip of a slow link (default: 100)
  --warmup <s>      load before the first measurement (default: 3)
  --seconds <s>     duration of the measurements before and during a fault (default: 6)
  --settle <s>      time from a fault to its measurement (default: 15)
  --duration <s>    duration of each control (default: 300)

Each case has its own cluster, ports and directory, so several commands can run at once.`;

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

export function readOptions(args: string[]) {
  const text = (value: unknown) => ({ type: 'string', default: `${value}` }) as const;
  const lists = { only: text(namesOf(FAULTS)), roles: text(ROLES) };
  const numbers = { rtt: text(100), warmup: text(3), seconds: text(6), settle: text(15), duration: text(300) };
  const { values } = parseArgs({ args, options: { ...lists, ...numbers, help: { type: 'boolean' } } });
  if (values.help) {
    console.log(USAGE);
    process.exit();
  }
  const number = (name: keyof typeof numbers) =>
    /^\d+(\.\d+)?$/.test(values[name]) ? Number(values[name]) : exitWithUsage(`--${name} must be a number from 0 up.`);
  const list = (name: keyof typeof lists, known: readonly string[]) =>
    values[name]
      .split(',')
      .map((each) => (known.includes(each) ? each : exitWithUsage(`--${name} does not accept "${each}".`)));
  const only = list('only', [...namesOf(FAULTS), ...namesOf(CONTROLS), 'controls']);
  const roles = list('roles', ROLES);
  return {
    faults: FAULTS.filter(({ name }) => only.includes(name)),
    controls: CONTROLS.filter(({ name }) => only.includes(name) || only.includes('controls')),
    roles: ROLES.filter((role) => roles.includes(role)),
    roundTripMs: number('rtt'),
    warmUpSeconds: number('warmup'),
    measuredSeconds: number('seconds'),
    settleSeconds: number('settle'),
    controlSeconds: number('duration'),
  };
}

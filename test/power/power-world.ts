/** Runs one scenario of `cuts.gate.test.ts` inside its private namespaces, and prints the report. */
import { cutCommands } from './commands.ts';
import { type Report, sh } from './drive.ts';
import { cutInstaller } from './installer.ts';
import { cutNodes } from './nodes.ts';

const SCENARIOS: Record<string, (fileSystem: string, cuts: number) => Promise<Report>> = {
  nodes: cutNodes,
  commands: cutCommands,
  'install.sh': cutInstaller,
};

const [scenario = '', directory = '', fileSystem = '', cuts] = process.argv.slice(2);
// With the images in memory, the load on this machine's disk does not matter.
sh('ip link set lo up; mkdir "$1/memory"; mount -t tmpfs raftkv-test "$1/memory"', directory);
process.chdir(`${directory}/memory`);
console.log(JSON.stringify(await SCENARIOS[scenario]?.(fileSystem, Number(cuts))));

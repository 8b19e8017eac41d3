import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, beforeEach, expect, inject } from 'vitest';
import { until } from '../support/cluster.ts';
import { Hosts } from './hosts.ts';
import { markedBlocks, runAsStory } from './story.ts';

/** An operator on the host `laptop`, who follows the guides, and the application on `app-1`. */

declare module 'vitest' {
  /** The paths that main.ts has prepared. */
  interface ProvidedContext {
    debianRoot: string;
    previousPackage: string;
    currentPackage: string;
  }
}

interface Report {
  readonly failures: readonly string[];
  /** How many acknowledged increments the counter has lost. */
  readonly lost: number;
  /** The lowest value that an increment returned. */
  readonly lowest: number;
  /** The last acknowledged value of the application's counter. */
  readonly count: number;
}

/** The package's name in the guides. */
export const TARBALL = 'raftkv-VERSION.tgz';
export const ON_MACHINE = '--config /etc/raftkv/cluster.json';

/** The hosts of the running suite. */
export let hosts: Hosts;
/** Waits for the application's next successful call, and returns what happened since the previous report. */
export let nextReport: (() => Promise<Report>) | undefined;

/** Boots hosts for the enclosing suite. */
export function useHosts(names: readonly string[]): void {
  beforeAll(() => {
    hosts = new Hosts(inject('debianRoot'), names);
    return hosts.booted();
  });
  afterAll(() => hosts.stop());
  beforeEach(({ onTestFailed }) => onTestFailed(() => hosts.printJournals()));
}

/** Makes the suite's tests the steps of one story, in which no call of the application may fail. */
export function runAsSteps(): void {
  runAsStory(async () => {
    if (nextReport !== undefined) expect((await nextReport()).failures).toEqual([]);
  });
}

export const blocksOf = (page: string, heading: string) => markedBlocks('production', page, heading);

/** The trap stops background jobs, which would otherwise keep a failed script's output open. */
export const operate = (script = 'false') =>
  hosts.run('laptop', `trap 'jobs -rp | xargs -r kill' EXIT; cd shop\n${script}`);

/** Each block has its own shell, because `set -e` would miss a failure inside an earlier block's `&&` chain. */
export async function follow(page: string, heading: string): Promise<string> {
  let output = '';
  for (const block of blocksOf(page, heading)) output += await operate(block);
  return output;
}

/** The backup guide's commands that restore `file` onto the machines. */
export const restoreBlock = (file: string) =>
  blocksOf('backup-and-restore', 'Restore with push.sh').join('\n').replace('FILE', file);

export const status = async () => JSON.parse(await operate('raftkv status --wait --strict --json 2>/dev/null'));

export async function download(release: 'previous' | 'current', path = TARBALL): Promise<void> {
  await hosts.run('laptop', `cat > ${path}`, readFileSync(inject(`${release}Package`)));
}

export async function installCluster(release: 'previous' | 'current'): Promise<void> {
  await download(release);
  await hosts.run('laptop', blocksOf('production', 'Install and start').join('\n'));
}

/** Runs the guide's example program, followed by workload.js. */
export async function connectApplication(): Promise<void> {
  const [copy, example = ''] = blocksOf('production', 'Connect your application');
  await operate(`${copy}\nscp ../${TARBALL} app-1:\nssh app-1 npm install ./${TARBALL}`);
  const workload = readFileSync(join(import.meta.dirname, 'workload.js'), 'utf8');
  const program = `${example.replace('await store.close();', '')}\n${workload}\nawait runWorkload(store);\n`;
  await hosts.run('app-1', 'cat > main.mjs', program);
  const child = hosts.start('app-1', 'node main.mjs');
  child.stderr.pipe(process.stderr);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  nextReport = async () => {
    child.stdin.write('\n');
    const { value = 'the application has exited' } = await lines.next();
    console.log(value);
    return JSON.parse(value);
  };
}

/** Sets the key `marker`, and waits until the archive has its new value. */
export async function untilArchived(value: string): Promise<void> {
  await operate(`raftkv cli set marker ${value}`);
  const read = () => hosts.run('backup-1', `sudo raftkv export --at latest --offline --prefix marker ${ON_MACHINE}`);
  await until('the archiver', async () => (await read().catch(String)).includes(`"${value}"`) || undefined);
}

/** Returns a value that changes whenever the host's raftkv service starts. */
export const invocationOn = (host: string) =>
  hosts.run(host, "systemctl show --property InvocationID --value 'raftkv*.service'");

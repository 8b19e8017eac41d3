/**
 * Measures what applications see when one of three nodes is slow, and prints Markdown tables. The reasons for each
 * case's leadership transfers, client moves and errors go to stderr.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { runCommand } from '../../../test/support/node-process.ts';
import { withCluster } from '../benchmark.ts';
import { describeMachine } from '../compare/report.ts';
import { Application, CLIENTS, type Events } from './application.ts';
import { type Control, type Fault, RELAYED } from './cases.ts';
import { type Role, readOptions } from './options.ts';

/** A client counts as slow above this multiple of the healthy latency. */
const SLOW_FACTOR = 2;

const { faults, controls, roles, roundTripMs, warmUpSeconds, measuredSeconds, settleSeconds, controlSeconds } =
  readOptions(process.argv.slice(3));

const formatMs = (ms: number) => ms.toFixed(ms < 10 ? 1 : 0);

function printEvents(name: string, { elections, transfers, moves, errors }: Events): void {
  console.error(`${name}: ${elections} elections, ${moves.length} client moves, ${errors.length} errors`);
  const texts = [...transfers, ...moves.map((reason) => `client move: ${reason}`), ...errors];
  for (const text of new Set(texts)) console.error(`  ${texts.filter((each) => each === text).length} × ${text}`);
}

function printTable(head: readonly string[], rows: readonly (readonly unknown[])[]): void {
  console.log();
  for (const cells of [head, head.map(() => '---'), ...rows]) console.log(`| ${cells.join(' | ')} |`);
  console.log();
}

function measureFault({ name, inject }: Fault, role: Role): Promise<Events & { readonly cell: string }> {
  return withCluster({ quickElections: true, ...RELAYED }, async (cluster) => {
    const application = await Application.start(cluster, warmUpSeconds);
    const healthyMs = Math.max(...(await application.measure(measuredSeconds)));
    const finish = await application.record();
    const [id = 0] = role === 'leader' ? [await cluster.leader()] : await cluster.followers();
    const endFault = inject(cluster, id, roundTripMs);
    await sleep(settleSeconds * 1000);
    const mediansMs = await application.measure(measuredSeconds);
    const events = await finish().finally(endFault);
    const slowClients = mediansMs.filter((ms) => ms > SLOW_FACTOR * healthyMs).length;
    const cell = `${formatMs(healthyMs)} → ${formatMs(Math.max(...mediansMs))} ms, ${slowClients} slow`;
    printEvents(`${name}, ${role} (${cell})`, events);
    return { ...events, cell };
  });
}

async function printFaults(): Promise<void> {
  const rows: string[][] = [];
  const all: Events[] = [];
  for (const fault of faults) {
    const row = [fault.label(roundTripMs)];
    for (const role of roles) {
      const result = await measureFault(fault, role);
      row.push(result.cell);
      all.push(result);
    }
    rows.push(row);
  }
  printTable(['One of three nodes', ...roles.map((role) => `As ${role}`)], rows);
  console.log(
    `- Method: median of a write and a read by the slowest of ${CLIENTS} clients, before and ${settleSeconds} s after the fault.`,
  );
  console.log(`  A client is slow above ${SLOW_FACTOR} times the first figure.`);
  const elections = Math.max(...all.map((each) => each.elections));
  console.log(`- Errors: ${all.flatMap((each) => each.errors).length}. Most elections in one case: ${elections}.`);
}

/** Returns the control's row. */
function measureControl({ name, options, run }: Control): Promise<unknown[]> {
  return withCluster({ quickElections: true, ...options }, async (cluster) => {
    const application = await Application.start(cluster, warmUpSeconds);
    const finish = await application.record();
    const [label, mediansMs] = await Promise.all([
      run({ cluster, application, roundTripMs, seconds: controlSeconds }),
      application.measure(controlSeconds),
    ]);
    const events = await finish();
    printEvents(name, events);
    const { elections, transfers, moves, errors } = events;
    return [label, `${formatMs(Math.max(...mediansMs))} ms`, elections, transfers.length, moves.length, errors.length];
  });
}

async function printControls(): Promise<void> {
  const rows: unknown[][] = [];
  for (const control of controls) rows.push(await measureControl(control));
  printTable([`In ${controlSeconds} s`, 'Slowest client', 'Elections', 'Transfers', 'Client moves', 'Errors'], rows);
}

if (faults.length > 0) await printFaults();
if (controls.length > 0) await printControls();
const { stdout: version } = await runCommand(['--version']);
console.log(
  `- Hardware: ${describeMachine()}.\n- Versions: raftkv ${version.trim()} on Node.js ${process.versions.node}.`,
);

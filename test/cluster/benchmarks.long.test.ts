import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';

/** The benchmarks are not part of CI, but their command must keep working. */
const MAIN = fileURLToPath(new URL('../../scripts/benchmarks/main.ts', import.meta.url));

const run = (...args: string[]) =>
  spawnSync(process.execPath, ['--import', 'tsx', MAIN, ...args], { encoding: 'utf8' });

it('runs only the named benchmark, and prints the versions and its figures', () => {
  const { status, stdout, stderr } = run('--quick', 'expiry-delay');
  expect(status, stderr).toBe(0);
  expect(stdout).toMatch(
    /^raftkv \d.* on Node\.js \d.*\nexpiry-delay: .*\n {2}.*: p50 -?[\d.]+, p99 .* \(1 samples\)\n$/,
  );
});

it('rejects an unknown name, and lists the benchmarks', () => {
  const { status, stderr } = run('bogus');
  expect(status).toBe(2);
  expect(stderr).toMatch(/no benchmark named bogus[\s\S]*\n {2}failover /);
});

it.each([
  ['applications', 'Applications', 'Orders, 64 callers'],
  ['page-views', 'Page views', '64 at a time'],
])('%s prints the rows of its table in the manual', (name, heading, row) => {
  const { status, stdout, stderr } = run(name, '--quick');
  expect(status, stderr).toBe(0);
  const page = readFileSync(new URL('../../docs/reference/benchmarks.md', import.meta.url), 'utf8');
  const section = page.split('\n## ').find((text) => text.startsWith(heading)) ?? '';
  const rowsWithFigures = (text: string) => [...text.matchAll(/^\| ([^|]+) \| \d/gm)].map(([, label]) => label);
  expect(rowsWithFigures(stdout)).toContain(row);
  expect(rowsWithFigures(stdout)).toEqual(rowsWithFigures(section));
});

it('slow-node prints a row for the chosen fault and one for the chosen control', () => {
  const options =
    '--only peers,everywhere --roles follower --rtt 20 --warmup 0 --seconds 0.2 --settle 0 --duration 0.2';
  const { status, stdout, stderr } = run('slow-node', ...options.split(' '));
  expect(status, stderr).toBe(0);
  expect(stdout.match(/^\|.*\bms\b.*/gm)).toEqual([
    expect.stringMatching(/^\| has a 20 ms round trip on its peer links \| \S+ → \S+ ms, \d+ slow \|$/),
    expect.stringMatching(/^\| All links have a 20 ms round trip \| \S+ ms( \| \d+){4} \|$/),
  ]);
});

it('contention prints a row for the lock and one for the key', () => {
  const { status, stdout, stderr } = run('contention', '--quick');
  expect(status, stderr).toBe(0);
  expect(stdout).toMatch(/^\| One lock, 8 clients \| \d.*\n\| `update` of one key, 8 clients \| \d/m);
});

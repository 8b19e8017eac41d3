/** Runs `npm run explore` and `npm run findings` in a clone, in which the tests plant bugs and change generators. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  appendFileSync,
  cpSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { allMutants, patched } from '../sim/mutants/all-mutants.ts';
import { root, writeSources } from '../sim/mutants/patched.ts';
import { checkOut } from '../sim/release-bundle.ts';
import { listFindings } from './findings.ts';

let clone: string;
const git = (...args: string[]) =>
  execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], { cwd: clone });

function commit(): void {
  git('add', 'src', 'test');
  git('commit', '--quiet', '--allow-empty', '--no-verify', '--no-gpg-sign', '--message', 'Change');
}

function run(script: 'explore' | 'findings', ...args: string[]) {
  return spawnSync('npm', ['run', '--silent', script, '--', ...args], { cwd: clone, encoding: 'utf8' });
}

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'raftkv-explore-'));
  git('clone', '--quiet', '--shared', root, '.');
  for (const part of ['src', 'test', 'package.json']) cpSync(join(root, part), join(clone, part), { recursive: true });
  for (const part of ['node_modules', 'dist']) symlinkSync(join(root, part), join(clone, part));
  rmSync(join(clone, 'test/explore/open'), { recursive: true, force: true });
  commit();
});
afterEach(() => rmSync(clone, { recursive: true }));

it.each([
  ['clients', 'aborted-addition-is-sent', 'test/sim/comparison/program.ts'],
  ['cluster', 'commit-without-quorum', 'test/sim/plan.ts'],
] as const)('a finding of %s outlasts a change of the generator, and is open until it is moved', (only, bug, file) => {
  const [bugs] = allMutants.filter(({ name }) => name === bug).map(patched);
  writeSources(clone, bugs ?? new Map());
  commit();
  const explore = (from: number) => run('explore', '--only', only, '--from', `${from}`, '--seeds', '10');
  let explored = explore(1);
  for (let from = 11; explored.status === 0 && from < 1_000; from += 10) explored = explore(from);
  const [saved = '', ...others] = listFindings(join(clone, 'test/explore/open'));
  expect(saved, explored.stderr).toContain(`/${only}-`);
  expect(explored.status).toBe(1);
  for (const other of others) rmSync(other);

  const generator = readFileSync(join(clone, file), 'utf8');
  expect(generator).toContain('new Random(seed');
  writeFileSync(join(clone, file), generator.replaceAll('new Random(seed', 'new Random(1000 + seed'));
  const { problem } = JSON.parse(readFileSync(saved, 'utf8'));
  expect(run('findings', 'open')).toMatchObject({ status: 1, stdout: expect.stringContaining(problem.split('\n')[0]) });

  cpSync(join(root, 'src'), join(clone, 'src'), { recursive: true });
  expect(run('findings', 'open')).toMatchObject({ status: 1, stdout: expect.stringContaining('move it to') });
  const moved = saved.replace('/open/', '/fixed/');
  renameSync(saved, moved);
  expect([run('findings', 'open').status, run('findings', moved).status]).toEqual([0, 0]);
});

it.each([
  ['a broken promise', 'aborted-addition-takes-effect', 'It blocks a release'],
  ['a collapse', 'clients-31', 'It blocks a release'],
  ['a regression from the last release', 'clients-24850635', 'It blocks a release'],
  ['an inherited slowdown', 'clients-24851610', 'is known, and no worse'],
])('%s that is filed as known (%s) gets the verdict "%s"', (_, name, verdict) => {
  const known = join(clone, `test/explore/known/${name}.json`);
  cpSync(known.replace('/known/', '/fixed/'), known);
  const status = verdict.includes('blocks') ? 1 : 0;
  expect(run('findings', '--as-found', known)).toMatchObject({ status, stdout: expect.stringContaining(verdict) });
});

it('a known finding is worse if the client then rejects every call for a minute', () => {
  // With the client of 1.3.0, this program has writes that are resent twice and then time out.
  const known = join(clone, 'test/explore/known/clients-335.json');
  cpSync(known.replace('/known/', '/fixed/'), known);
  // Only the client is old, because the simulator needs today's source.
  cpSync(join(checkOut('1.3.0', 'src'), 'src'), join(clone, 'old/src'), { recursive: true });
  const entry = readFileSync(join(clone, 'test/sim/comparison/library.ts'), 'utf8');
  for (const file of entry.match(/src\/[^']+\.ts/g) ?? []) {
    rmSync(join(clone, file));
    symlinkSync(join(clone, 'old', file), join(clone, file));
  }
  // Today's source, which the command loads too, now gets the old clock, and imports this from it.
  appendFileSync(join(clone, 'old/src/base/clock.ts'), 'export { TIMER_MS_MAX };\n');
  const insertAfter = (file: string, anchor: string, code: string) => {
    const path = join(clone, file);
    const source = readFileSync(path, 'utf8');
    expect(source).toContain(anchor);
    writeFileSync(path, source.replace(anchor, `${anchor} ${code}`));
  };
  const failover = 'old/src/client/nodes/failover.ts';
  insertAfter('old/src/client/nodes/call.ts', '#attemptCount = 0;', 'get attempts() { return this.#attemptCount; }');
  insertAfter(failover, '#hasFailedSinceServed = false;', '#rejectsUntilMs = 0;');
  insertAfter(
    failover,
    'this.#dispatcher.recordExpiry(call);',
    'if (call.changesData && call.attempts > 2) this.#rejectsUntilMs = this.#settings.clock.monotonicMs() + 60_000;',
  );
  insertAfter(
    failover,
    'const { signal } = options;',
    "if (this.#settings.clock.monotonicMs() < this.#rejectsUntilMs) return Promise.reject(notDoneError('no', 'BACKLOG'));",
  );
  const stdout = expect.stringMatching(/against 30510c61, flow \w has \d+ failed calls instead of/);
  const result = run('findings', known);
  expect(result, result.stderr).toMatchObject({ status: 1, stdout });
});

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { parse } from 'yaml';
import { installPackages, npmEnvironment } from './support/install-packages.ts';
import { HAS_TERMINAL } from './support/terminal.ts';

const root = join(import.meta.dirname, '..');
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-ci-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

describe('.ci/run', () => {
  const REAL_PROGRAMS = 'bash cat chmod cksum dirname grep mkdir mktemp rm sort tail tee touch'.split(' ');
  /** Reports two passed tests and a skipped one, if it is run as a test step. */
  const REPORT = `[ "$1" = -v ] || echo "ran $* with sweeps=$SWEEPS seed=$RAFTKV_SEED packages=$REQUIRE_PACKAGES"
    [ -z "$CI_REPORTS" ] || { echo 2 0 1 >"$CI_REPORTS/totals"; echo 'a test [a reason]' >>"$CI_REPORTS/skips"; }`;
  const STUBS = {
    id: 'echo 1000',
    git: '[ $2 = --is-shallow-repository ] && echo false || echo $RANDOM$RANDOM$RANDOM',
    nice: 'shift 2; "$@"',
    sudo: 'echo "sudo $*"',
    'apt-get': 'echo "apt-get $*"',
    kubectl: 'echo Kustomize Version',
    node: `[[ $1 != -v ]] || { [[ $PATH =~ /node-([0-9.]+)/bin ]]; echo "v\${BASH_REMATCH[1]:-20.0.0}"; }; ${REPORT}`,
    npm: `if [[ $3 == */lint ]]; then
        mkdir -p "$3/node_modules/.bin" && cd "$3/node_modules/.bin" && touch publint attw && chmod +x publint attw
      fi; ${REPORT}`,
  };

  function linkPrograms(...names: string[]) {
    for (const name of names)
      symlinkSync(execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim(), join(folder, name));
  }

  beforeEach(() => linkPrograms(...REAL_PROGRAMS));

  /** Runs the script with nothing but stubs and a few utilities in its PATH, so most tools are missing. */
  function runStrictly(stubs: Partial<typeof STUBS>, argv: readonly string[], variables = {}) {
    for (const [name, script] of Object.entries({ ...STUBS, ...stubs }))
      writeFileSync(join(folder, name), `#!${folder}/bash\n${script}\n`, { mode: 0o755 });
    return spawnSync(join(root, '.ci/run'), argv, { env: { PATH: folder, ...variables }, encoding: 'utf8' });
  }

  const run = (stubs: Partial<typeof STUBS>, ...argv: string[]) =>
    runStrictly(stubs, ['--allow-missing-tools', ...argv]);

  /** The tests and simulations among the commands that a run has started. */
  const commandsOf = ({ stdout }: { stdout: string }) => stdout.match(/^ran (run|test|node_modules).*/gm) ?? [];
  const checksumOf = ({ stdout }: { stdout: string }) => /^Checksum .*: (\d+ \d+)$/m.exec(stdout)?.[1];

  it('lists each skipped test once, counts it in its steps, and ends with the totals', () => {
    const { status, stdout } = run({});
    expect(stdout).toContain('\nskipped tests:\na test [a reason]\n\n');
    expect(stdout).toMatch(/^npm test +v20\.\S+ +2 +0 +1 +\d+ +\d+$/m);
    expect(stdout).toMatch(/\n\d+ passed, 0 failed\n$/);
    expect(status).toBe(0);
  });

  it.each([[[]], [['--full']]])('runs the same commands whatever the commit and the environment, with %j', (argv) => {
    const one = run({}, ...argv);
    const other = runStrictly({}, ['--allow-missing-tools', ...argv], { SWEEPS: 'whole', RAFTKV_SEED: '7' });
    expect(commandsOf(one).filter((command) => command.includes('--seeds'))).not.toEqual([]);
    expect(commandsOf(other)).toEqual(commandsOf(one));
    expect(checksumOf(other)).toBe(checksumOf(one) ?? 'a checksum');
  });

  it('runs the long steps on Node.js 24, and the others on the oldest and newest version, whatever is installed', () => {
    const { stdout } = run({});
    const majorsOf = (step: string) => stdout.match(new RegExp(`(?<=^${step} +v)\\d+`, 'gm'))?.join();
    expect(['gate tests', 'sim', 'npm test', 'process tests'].map(majorsOf)).toEqual(['24', '24', '20,26', '20,26']);
  });

  it.skipIf(!HAS_TERMINAL)('runs npm test in a terminal too, and fails if it fails only there', () => {
    linkPrograms('script', 'stty');
    const npm = `${STUBS.npm}; [[ $1 != test || $(node -v) != v26* ]] || ! true </dev/tty`;
    const { status, stdout } = run({ npm });
    expect(stdout).toMatch(/^npm test +v26\.\S+ +2 +1 /m);
    expect(stdout).not.toContain('\r');
    expect(status).toBe(1);
  });

  it.each([
    ['a Debian package is missing', {}, [], /\bjq\b.*--install-tools.*--allow-missing-tools/],
    ['kubectl is too old for --full', { kubectl: 'echo Client Version' }, ['--full'], /kubectl.*--allow-missing-tools/],
    ['sudo refuses', { sudo: 'false' }, ['--install-tools'], /needs sudo/],
  ])('fails at once without root if %s', (_, stubs, argv, advice) => {
    const { status, stdout, stderr } = runStrictly(stubs, argv);
    expect(stderr).toMatch(advice);
    expect(stdout).toBe('0 passed, 1 failed\n');
    expect(status).toBe(1);
  });

  it.each([
    ['as root', { id: 'echo 0' }, [], /^apt-get update/m],
    ['with --install-tools', {}, ['--install-tools'], /^sudo apt-get update/m],
  ])('fails if a tool is still missing after the installation %s', (_, stubs, argv, installation) => {
    const { status, stdout } = runStrictly(stubs, argv);
    expect(stdout).toMatch(installation);
    expect(stdout).toMatch(/^ran test .* packages=1$/m);
    expect(stdout).toMatch(/could not install: .*\bjq\b.*\n.*\n\d+ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });

  it.each([
    ['sim -- --mixed', []],
    ['sim:clients', []],
    ['sim:fleets', []],
    ['findings -- known fixed', []],
    ['soak', ['--full']],
    ['sim:mutants', ['--full']],
  ])('fails and shows the output if `npm run %s` fails', (step, argv) => {
    const npm = `${STUBS.npm}; [[ $* != *'${step}'* ]] || { echo 'a bug' >&2; false; }`;
    const { status, stdout } = run({ npm }, ...argv);
    expect(stdout).toMatch(/\na bug\n.* passed, 1 failed\n$/s);
    expect(status).toBe(1);
  });

  it('runs whole sweeps in every project and shard, and every Node.js version, with --full', () => {
    const { status, stdout } = run({}, '--full');
    expect(stdout).toMatch(/--project unit .* sweeps=whole/);
    const shards = stdout.match(/(?<=--project !unit --shard )\S+(?= .* sweeps=whole)/g) ?? [];
    expect(shards).toEqual(Array.from({ length: shards.length || 1 }, (_, i) => `${i + 1}/${shards.length}`));
    for (const major of [20, 22, 26]) expect(stdout).toMatch(new RegExp(`^process tests +v${major}`, 'm'));
    expect(status).toBe(0);
  });

  it("runs all of --full in the nightly workflow's parts", () => {
    const { jobs } = parse(readFileSync(join(root, '.github/workflows/nightly.yml'), 'utf8'));
    const parts: string[] = jobs.full.strategy.matrix.part;
    const inParts = parts.flatMap((part) => commandsOf(run({}, '--full', part)));
    expect(inParts).toEqual(commandsOf(run({}, '--full')));
  });

  it('rejects an unknown part instead of running nothing', () => {
    const { status, stdout, stderr } = run({}, '--full', 'long-9');
    expect({ status, stdout }).toEqual({ status: 2, stdout: '' });
    expect(stderr).toContain("no part 'long-9'");
  });

  it.each([
    ['a Node.js version is missing', { node: `echo v20.0.0; ${REPORT}` }, 'is not installed'],
    ['the clone is shallow', { git: 'echo true' }, 'git fetch --unshallow'],
    ['the history was squashed', { git: '[ $1 != cat-file ] && echo false' }, 'git fetch ORIGINAL main:history'],
  ])('fails if %s', (_, stubs, reason) => {
    const { status, stdout, stderr } = run(stubs);
    expect(stdout + stderr).toContain(reason);
    expect(stdout).toMatch(/ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });

  it('fails if a test run fails without a failed test', () => {
    const { status, stdout } = run({ npm: `${STUBS.npm}; [ "$1" != test ]` });
    // `npm test` runs on two versions.
    expect(stdout).toMatch(/ passed, 2 failed\n$/);
    expect(status).toBe(1);
  });
});

it('runs each test file in the one project that its name says', () => {
  const argv = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
  const listed: { file: string; projectName: string }[] = JSON.parse(
    execFileSync(process.execPath, argv, { cwd: root, encoding: 'utf8' }),
  );
  const files = readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' }).filter((file) =>
    /^(?!hosts|kubernetes).*\.test\.ts$/.test(file),
  );
  // A misspelled suffix would otherwise put a file into `npm test`.
  const expected = files.map(
    (file) => `${join(root, 'test', file)} ${file.replace('.runtimes', '').split('.').slice(1, -2).join() || 'unit'}`,
  );
  expect(listed.map(({ file, projectName }) => `${file} ${projectName}`).sort()).toEqual(expected.sort());
});

it('runs a script and its children on the chosen Node.js, and passes on its exit code', { tags: 'long' }, () => {
  const argv = [
    'scripts/with-node.js',
    '-p',
    'process.exitCode = 7, child_process.execSync("node -v") + process.version',
  ];
  const env = { ...npmEnvironment(), TEST_NODE_VERSION: '22.24.0' };
  const { status, stdout } = spawnSync(process.execPath, argv, { cwd: root, env, encoding: 'utf8' });
  expect([status, stdout]).toEqual([7, 'v22.24.0\nv22.24.0\n']);
});

it("a failed installation fails with npm's output if packages are required", async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('REQUIRE_PACKAGES', undefined);
  expect(await installPackages(folder, ['./missing.tgz'])).toBe(false);
  vi.stubEnv('REQUIRE_PACKAGES', '1');
  await expect(installPackages(folder, ['./missing.tgz'])).rejects.toThrow('ENOENT');
});

describe('the reporter', () => {
  const TESTS = `
    const hasTool = false;
    console.warn('skipped: no tool on this machine');
    it('passes', () => {});
    it('fails', () => expect(1).toBe(2));
    it('is long', { tags: 'long' }, () => {});
    it('gives a note', ({ skip }) => skip('no network'));
    describe.skipIf(!hasTool)('the tool', () => {
      it('works', () => {});
    });`;

  function report(reporter: string, tests: string, ...filters: string[]): string {
    writeFileSync(join(folder, 'a.test.js'), tests);
    writeFileSync(join(folder, 'vitest.config.mjs'), "export default { test: { tags: [{ name: 'long' }] } };");
    const options = ['--globals', '--includeTaskLocation', '--tagsFilter', 'not long', ...filters];
    const argv = [join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--reporter', join(root, reporter)];
    const env = { CI_REPORTS: folder };
    return spawnSync(process.execPath, [...argv, ...options], { cwd: folder, env, encoding: 'utf8' }).stdout;
  }

  it('of `npm test` tells long tests from those that cannot run here, unless a name filter skips others', () => {
    const reporter = 'test/support/skip-reporter.ts';
    const passing = TESTS.replace('toBe(2)', 'toBe(1)');
    writeFileSync(join(folder, 'b.test.js'), "describe.skip('cases from missing data', () => {});");
    const output = report(reporter, passing);
    for (const text of [': 1 tagged as long', ' 2 in a.test.js', ' all in b.test.js']) expect(output).toContain(text);
    expect(report(reporter, passing, '-t', 'passes')).toBe('');
  });

  it('of CI lists failures, and skipped tests with their reasons, but not those that are filtered out', () => {
    report('.ci/reporter.js', TESTS);
    const read = (name: string) => readFileSync(join(folder, name), 'utf8');
    expect(read('totals')).toBe('1 1 2\n');
    expect(read('executed')).toBe('a.test.js: passes\na.test.js: fails\n');
    expect(read('failures')).toMatch(/^a\.test\.js: fails\nAssertionError: expected 1 to be 2/);
    expect(read('skips')).toBe(
      'a.test.js: gives a note [no network]\n' +
        'a.test.js: the tool > works [skipIf(!hasTool); no tool on this machine]\n',
    );
  });
});

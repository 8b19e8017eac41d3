import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ALWAYS, DURATIONS, divide, listTestFiles, SHARE_SECONDS, totalSeconds } from './shares.ts';
import { installPackages } from './support/install-packages.ts';

const root = join(import.meta.dirname, '..');
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-ci-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

describe('.ci/run', () => {
  const REAL_PROGRAMS = 'bash cat chmod dirname grep mkdir mktemp rm sort tail tee touch'.split(' ');
  /** Reports two passed tests and a skipped one, if it is run as a test step. */
  const REPORT = `[ "$1" = -v ] || echo "ran $* with sweeps=$SWEEPS packages=$REQUIRE_PACKAGES"
    [ -z "$CI_REPORTS" ] || { echo 2 0 1 >"$CI_REPORTS/totals"; echo 'a test [a reason]' >>"$CI_REPORTS/skips"; }`;
  const STUBS = {
    id: 'echo 1000',
    git: '[ $2 = HEAD ] && echo 0000a123456789 || echo false',
    nice: 'shift 2; "$@"',
    npx: '[ $3 = count ] && echo 10 || echo files-$3',
    sudo: 'echo "sudo $*"',
    'apt-get': 'echo "apt-get $*"',
    node: `[[ $1 != -v ]] || { [[ $PATH =~ /node([0-9]+)/bin ]]; echo "v\${BASH_REMATCH[1]:-20}.0.0"; }; ${REPORT}`,
    npm: `if [[ $3 == */lint ]]; then
        mkdir -p "$3/node_modules/.bin" && cd "$3/node_modules/.bin" && touch publint attw && chmod +x publint attw
      fi; ${REPORT}`,
  };

  /** Runs the script with nothing but stubs and a few utilities in its PATH, so most tools are missing. */
  function run(stubs: Partial<typeof STUBS>, ...argv: string[]) {
    for (const name of REAL_PROGRAMS)
      symlinkSync(execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim(), join(folder, name));
    for (const [name, script] of Object.entries({ ...STUBS, ...stubs }))
      writeFileSync(join(folder, name), `#!${folder}/bash\n${script}\n`, { mode: 0o755 });
    return spawnSync(join(root, '.ci/run'), argv, { env: { PATH: folder }, encoding: 'utf8' });
  }

  it('lists each skipped test once, counts it in its steps, and ends with the totals', () => {
    const { status, stdout } = run({});
    expect(stdout).toContain('\nskipped tests:\na test [a reason]\n\n');
    expect(stdout).toMatch(/^npm test +v20\.0\.0 +2 +0 +1 +\d+ +\d+$/m);
    expect(stdout).toMatch(/\n\d+ passed, 0 failed\n$/);
    expect(status).toBe(0);
  });

  it('installs no system package without root, and says what is missing', () => {
    const { stdout } = run({});
    expect(stdout).not.toContain('apt-get');
    expect(stdout).toMatch(/unless you pass --install-tools: .*\bjq\b/);
  });

  it.each([
    ['as root', { id: 'echo 0' }, [], /^apt-get update/m],
    ['with --install-tools', {}, ['--install-tools'], /^sudo apt-get update/m],
  ])('fails if a tool is still missing after the installation %s', (_, stubs, argv, installation) => {
    const { status, stdout } = run(stubs, ...argv);
    expect(stdout).toMatch(installation);
    expect(stdout).toMatch(/could not install: .*\bjq\b.*\n.*\n\d+ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });

  it.each(['soak', 'sim -- --mixed', 'sim:clients', 'sim:mutants'])(
    'fails and shows the output if `npm run %s` fails in the background',
    (step) => {
      const { status, stdout } = run(
        { npm: `${STUBS.npm}; [[ $* != *'${step}'* ]] || { echo 'a bug' >&2; false; }` },
        '--full',
      );
      expect(stdout).toMatch(/\na bug\n.* passed, 1 failed\n$/s);
      expect(status).toBe(1);
    },
  );

  it('takes the share and the seeds from the commit, and says how to repeat them', () => {
    const { stdout } = run({ npm: `${STUBS.npm}; [[ $* != *--mixed* ]]` });
    expect(stdout).toMatch(/vitest\.mjs run files-always files-2 .* with sweeps= packages=1$/m);
    expect(stdout).toContain('npm run test:long -- $(npx tsx test/shares.ts 2)');
    expect(stdout.match(/^ran run sim.* --from 20001 /gm)).toHaveLength(4);
    expect(stdout).toMatch(/npm run sim -- --mixed --seeds \d+ --from 20001\n\d+ passed, 1 failed\n$/);
  });

  it('runs whole sweeps in every project, and every Node.js version, with --full', () => {
    const { status, stdout } = run({}, '--full');
    for (const project of ['unit', '!unit']) expect(stdout).toMatch(new RegExp(`--project ${project} .* sweeps=whole`));
    for (const major of [22, 24, 26]) expect(stdout).toMatch(new RegExp(`^process tests +v${major}`, 'm'));
    expect(status).toBe(0);
  });

  it.each([
    ['the shares cannot be listed', { npx: 'false' }, 'could not list the files'],
    ['a Node.js version is missing', { node: `echo v20.0.0; ${REPORT}` }, 'is not installed'],
    ['the clone is shallow', { git: 'echo true' }, 'git fetch --unshallow'],
  ])('fails if %s', (_, stubs, reason) => {
    const { status, stdout, stderr } = run(stubs);
    expect(stdout + stderr).toContain(reason);
    expect(stdout).toMatch(/ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });

  it('fails if a test run fails without a failed test', () => {
    const { status, stdout } = run({ npm: `${STUBS.npm}; [ "$1" != test ]` });
    expect(stdout).toMatch(/ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });
});

describe('the shares of the long tests', () => {
  const files = listTestFiles();

  it('have every file that vitest runs, and a new one, exactly once', () => {
    const argv = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly'];
    const listed = execFileSync(process.execPath, argv, { cwd: root, encoding: 'utf8' }).match(/test\/.*\.ts/g) ?? [];
    const { always, shares } = divide([...files, 'test/new.long.test.ts']);
    expect([always, ...shares].flat().sort()).toEqual([...listed, 'test/new.long.test.ts'].sort());
  });

  it.each([0, 100])('stay within their duration with %i more files', (length) => {
    const { shares } = divide([...files, ...Array.from({ length }, (_, i) => `test/${i}.long.test.ts`)]);
    expect(Math.max(...shares.map(totalSeconds))).toBeLessThanOrEqual(SHARE_SECONDS);
  });

  it('name only files that exist', () => {
    const names = [...ALWAYS, ...Object.keys(DURATIONS)];
    expect(names.filter((name) => !files.some((file) => file.startsWith(name)))).toEqual([]);
  });
});

it("a failed installation fails with npm's output if packages are required", async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('REQUIRE_PACKAGES', undefined);
  expect(await installPackages(folder, ['./missing.tgz'])).toBe(false);
  vi.stubEnv('REQUIRE_PACKAGES', '1');
  await expect(installPackages(folder, ['./missing.tgz'])).rejects.toThrow('ENOENT');
});

it('a script that builds a release fails with one line if the Git history is missing', () => {
  const argv = ['--import', 'tsx', 'test/support/build-commit.ts', '0.6.0', folder];
  const env = { PATH: process.env['PATH'], GIT_DIR: folder, NODE_NO_WARNINGS: '1' };
  const { status, stderr } = spawnSync(process.execPath, argv, { cwd: root, env, encoding: 'utf8' });
  expect(stderr).toMatch(/^Release 0\.6\.0 .*git fetch --unshallow.*\n$/);
  expect(status).toBe(1);
});

describe("CI's reporter", () => {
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

  function report() {
    writeFileSync(join(folder, 'a.test.js'), TESTS);
    writeFileSync(join(folder, 'vitest.config.mjs'), "export default { test: { tags: [{ name: 'long' }] } };");
    const options = ['--globals', '--includeTaskLocation', '--tagsFilter', 'not long'];
    const argv = [join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--reporter', join(root, '.ci/reporter.js')];
    spawnSync(process.execPath, [...argv, ...options], { cwd: folder, env: { CI_REPORTS: folder } });
    return (name: string) => readFileSync(join(folder, name), 'utf8');
  }

  it('reports failures, and skipped tests with their reasons, but not those that are filtered out', () => {
    const read = report();
    expect(read('totals')).toBe('1 1 2\n');
    expect(read('failures')).toMatch(/^a\.test\.js: fails\nAssertionError: expected 1 to be 2/);
    expect(read('skips')).toBe(
      'a.test.js: gives a note [no network]\n' +
        'a.test.js: the tool > works [skipIf(!hasTool); no tool on this machine]\n',
    );
  });
});

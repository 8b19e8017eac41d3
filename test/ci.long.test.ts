import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

const root = join(import.meta.dirname, '..');
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-ci-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

describe('.ci/run', () => {
  const REAL_PROGRAMS = [
    'bash',
    'cat',
    'chmod',
    'dirname',
    'grep',
    'mkdir',
    'mktemp',
    'rm',
    'sort',
    'tail',
    'tee',
    'touch',
  ];
  /** Reports two passed tests and a skipped one, if it is run as a test step. */
  const REPORT = `[ -z "$CI_REPORTS" ] || { echo 2 0 1 >"$CI_REPORTS/totals"; echo 'a test [a reason]' >>"$CI_REPORTS/skips"; }`;
  const STUBS = {
    id: 'echo 1000',
    git: '[ $2 = HEAD ] && echo 0000a123456789 || echo false',
    nice: 'shift 2; "$@"',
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
    return spawnSync(join(root, '.ci/run'), ['--full', ...argv], { env: { PATH: folder }, encoding: 'utf8' });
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
      const { status, stdout } = run({ npm: `${STUBS.npm}; [[ $* != *'${step}'* ]] || { echo 'a bug' >&2; false; }` });
      expect(stdout).toMatch(/\na bug\n.* passed, 1 failed\n$/s);
      expect(status).toBe(1);
    },
  );

  it('fails if a test run fails without a failed test', () => {
    const { status, stdout } = run({ npm: `${STUBS.npm}; [ "$1" != test ]` });
    expect(stdout).toMatch(/ passed, 1 failed\n$/);
    expect(status).toBe(1);
  });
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

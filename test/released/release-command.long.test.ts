/** Runs `npm run release` in a small repository, in which stubs replace the steps that build and record. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';

const ROOT = resolve(import.meta.dirname, '../..');

/** Stands for npm and npx. The file `version` stands for package.json. */
const STUB = `#!/bin/sh
case "$*" in
  version*) echo $2 > version ;;
  pack*) mkdir build && git describe --always --dirty --abbrev=40 --exclude='*' > build/raftkv-$(cat version).tgz ;;
  *record.ts*) echo $3 > recorded ;;
  *freeze.ts*) cd ~/repository && eval "$WHILE_RECORDING" ;;
esac`;

const SETUP = `git init -qb main && git config user.name Ada && git config user.email ada@example.com
mkdir -p scripts test/fixtures test/support test/explore/open test/explore/known deploy/kubernetes deploy/systemd
cp -r "$ROOT/scripts/release" scripts && cp "$ROOT/.gitignore" "$ROOT/package.json" .
ln -s "$ROOT/node_modules" "$ROOT/src" .
echo 'newTag: 1.9.0' > deploy/kubernetes/kustomization.yaml
printf '## Unreleased\n\n- A fix.\n\n## 1.9.0\n\n- A feature.\n' > CHANGELOG.md
echo '== log 2, released with 1a2b3c4d' > test/fixtures/bytes.txt
touch test/explore/known/harmless.json
git add . && git commit -qm First
sed "/^  { version/d; /^] as const/i { version: '1.9.0', commit: '$(git rev-parse HEAD)', level: ${highestSupportedLevel()} }," \
  "$ROOT/test/support/releases.ts" > test/support/releases.ts
git add . && git commit -qm Second`;

let home: string;

const within = (WHILE_RECORDING = '') => ({
  cwd: join(home, 'repository'),
  env: {
    HOME: home,
    TMPDIR: home,
    PATH: `${home}:${process.env['PATH']}`,
    GIT_CONFIG_NOSYSTEM: '1',
    ROOT,
    WHILE_RECORDING,
  },
  encoding: 'utf8' as const,
});
const sh = (script: string) => execFileSync('sh', ['-ec', script], within()).trim();
const state = () => sh('git show-ref --head; git status --short --ignored; git diff');
const release = (args: string, whileRecording = '') =>
  spawnSync(
    process.execPath,
    ['--import', 'tsx', 'scripts/release/main.ts', ...args.split(' ')],
    within(whileRecording),
  );

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'raftkv-releasing-'));
  for (const name of ['npm', 'npx']) writeFileSync(join(home, name), STUB, { mode: 0o755 });
  mkdirSync(join(home, 'repository'));
  sh(SETUP);
});
afterEach(() => rmSync(home, { recursive: true }));

function expectRefusal(version: string, ...reasons: string[]): void {
  const before = state();
  const { status, stderr } = release(version);
  for (const reason of reasons) expect(stderr).toContain(reason);
  expect([status, state()]).toEqual([1, before]);
}

function expectRelease(version: string, next: string, whileRecording = ''): void {
  const { stdout, stderr } = release(version, whileRecording);
  expect(stdout, stderr).toContain(`git push --atomic origin HEAD v${version}`);
  const tagged = sh(`git rev-parse v${version}^{commit}`);
  expect(sh(`cat build/raftkv-${version}.tgz`)).toBe(tagged);
  expect(sh(`git show ${tagged}:version; cat deploy/kubernetes/*`)).toBe(`${version}\nnewTag: ${next}`);
  expect(sh('head -3 CHANGELOG.md')).toBe(`## Unreleased\n\n## ${version}`);
}

it('records no data if no format has changed', () => {
  expectRelease('1.10.0', '1.10.1');
  expect(sh('git ls-files recorded')).toBe('');
});

it.each([
  ['a new version of a format', "echo '== log 3' >> test/fixtures/bytes.txt"],
  ['a new cluster level', "sed -i -E 's/level: [0-9]+/level: 1/' test/support/releases.ts"],
])('records the data of a release with %s', (_, change) => {
  sh(`${change}; git commit -qam Change`);
  expectRelease('1.10.0', '1.10.1');
  expect(sh('cat recorded')).toBe(sh('git rev-parse --short=8 v1.10.0^{commit}'));
});

it('refuses a malformed or old version', () => {
  expectRefusal('v2.0', 'not a version');
  for (const version of ['1.9.0', '1.9.0-rc.1']) expectRefusal(version, 'too old');
});

it('refuses a shallow clone', () => {
  sh('git fetch -q --depth 1 "file://$PWD"');
  expectRefusal('1.10.0', '--unshallow');
});

it('refuses a squashed import, with a remedy that works', () => {
  sh(`git clone -q . ../original; rm -rf .git
    git init -qb main && git config user.name Ada && git config user.email ada@example.com
    git add . && git commit -qm Import`);
  const { status, stderr } = release('1.10.0');
  expect(status).toBe(1);
  const remedy = /`(git fetch .*?)`/.exec(stderr)?.[1] ?? 'false';
  sh(`${remedy.replace('ORIGINAL', '../original')} -q`);
  expectRelease('1.10.0', '1.10.1');
});

it('prints the command that publishes only if the package names its repository', () => {
  const nameRepository = (repository?: string) => {
    const path = join(home, 'repository/package.json');
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), repository }));
    sh("sed -i '1a A change.' CHANGELOG.md; git commit -qam Describe");
  };
  nameRepository(undefined);
  expect(release('1.10.0').stdout).toMatch(/git push .*\nIt cannot be published/);
  nameRepository('github:ada/raftkv');
  expect(release('1.11.0').stdout).toContain('gh workflow run publish.yml --ref v1.11.0');
});

it('reports all other obstacles at once', () => {
  sh(`git tag v1.10.0; git switch -q --detach; git config --unset user.email
    touch test/explore/open/lost.json; sed -i 's/- A fix./### Fixed/' CHANGELOG.md`);
  expectRefusal('1.10.0', 'v1.10.0 exists', 'No branch', 'no identity', 'lost.json', 'no changes', 'uncommitted');
});

it('names the tests that the changes need in a dry run, which changes nothing', () => {
  sh("echo : > deploy/systemd/push.sh; sed -i 's/1.9.0/1.9.1/' deploy/kubernetes/*; git add .; git commit -qm Third");
  const before = state();
  expect(release('1.10.0 --dry-run').stdout).toMatch(/Needed: .*test:hosts.*\n.*Not needed: .*test:kubernetes/);
  expect(state()).toBe(before);
});

it('finishes after failures and interruptions, and then changes nothing', () => {
  const before = state();
  for (const fault of ['exit 1', 'kill -INT $PPID; exec sleep 600', 'kill -KILL $PPID']) {
    expect(release('1.10.0', fault).status).not.toBe(0);
    expect(state()).toBe(before);
  }
  expectRelease('1.10.0', '1.10.1');
  // As if it had been killed before its last step.
  sh('git tag -d v1.10.0');
  expectRelease('1.10.0', '1.10.1', 'exit 1');
  const after = state();
  expectRelease('1.10.0', '1.10.1');
  expect(state()).toBe(after);
});

it.each(['echo mine >> CHANGELOG.md', 'echo mine >> CHANGELOG.md; git commit -qam Mine'])(
  'stops, and keeps the edit, after `%s` during a release',
  (edit) => {
    expect(release('1.10.0', edit).status).toBe(1);
    expect(sh('git tag; tail -1 CHANGELOG.md')).toBe('mine');
  },
);

it('releases a candidate, and then its final version', () => {
  expectRelease('2.0.0-rc.9', '2.0.0-rc.10');
  sh("sed -i '1a The candidate is now stable.' CHANGELOG.md; git commit -qam Describe");
  expectRelease('2.0.0', '2.0.1');
});

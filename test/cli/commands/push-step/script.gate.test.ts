import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { record } from '../../../archive/recording.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { platformHas } from '../../../support/platform.ts';
import { BLANK_MACHINE, copyOf } from './fixtures.ts';

/** Runs push.sh with the real `raftkv`, and with an ssh that only notes what it was asked to do. */

const BIN = resolve(import.meta.dirname, '../../../../bin/raftkv.js');
const STUBS = {
  raftkv: `case $1 in status | bundle) exit ;; esac; exec '${process.execPath}' '${BIN}' "$@"`,
  ssh: `[ "$1" != -G ] || exit
    for word; do case $word in a | b | vault) host=$word ;; esac; done
    case $word in
      *'push-step survey'*) step=survey ;;
      *'snapshot inspect'*) step=inspect ;;
      *'systemctl disable'*) step=stop ;;
      *set-aside*) step=set-aside ;;
      *'install.sh --start') step=start ;;
      *install.sh*) step=install ;;
      *'snapshot restore'*) step=restore ;;
      *'push-step record'*) step=record ;;
      *) exec cat >/dev/null ;;
    esac
    echo "$step $host" >>../steps
    case "$step $host" in "$FAILING") exit 255 ;; esac
    [ $step != stop ] || [ ! -e ../stopped.json ] || cp ../stopped.json ../survey.json
    [ $step != survey ] || cat ../survey.json`,
};
const WITH_LATER_WRITE = JSON.stringify({ ...BLANK_MACHINE, copies: [copyOf({ timeMs: 8e15 })] });
const CHECKS = 'survey a, survey b, survey vault, inspect a, inspect b, inspect vault';

let folder: string;
const write = (name: string, content: string | Buffer) => writeFileSync(join(folder, name), content, { mode: 0o700 });
const init = (cluster: string) =>
  runCommandInProcess([
    ...['init', '--production', '--cluster', cluster, '--hosts', 'b,a', '--archiver', 'vault'],
    ...['--out', join(folder, cluster)],
  ]);

function push(args: string, failing = '', directory = 'test') {
  write('steps', '');
  const env = { PATH: `${join(folder, 'bin')}:${process.env['PATH']}`, TMPDIR: join(folder, 'tmp'), FAILING: failing };
  const { status, stderr } = spawnSync('sh', [`${directory}/push.sh`, ...args.split(' ')], {
    cwd: folder,
    env,
    encoding: 'utf8',
  });
  expect(readdirSync(env.TMPDIR)).toEqual([]);
  return { status, stderr, steps: readFileSync(join(folder, 'steps'), 'utf8').trim().replaceAll('\n', ', ') };
}

describe.runIf(platformHas('file modes'))('push.sh --restore', () => {
  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'raftkv-restore-'));
    await init('test');
    for (const name of ['bin', 'tmp']) mkdirSync(join(folder, name));
    for (const [name, script] of Object.entries(STUBS)) write(`bin/${name}`, `#!/bin/sh\n${script}\n`);
    write('backup', (await record()).snapshots.get(8) ?? '');
    write('survey.json', JSON.stringify(BLANK_MACHINE));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('finishes each step on all machines before the next, and restores on the lowest id', () => {
    const onAll = (step: string) => `${step} a, ${step} b, ${step} vault`;
    const before = ['stop', 'survey', 'set-aside', 'install'].map(onAll).join(', ');
    expect(push('--restore backup --yes')).toMatchObject({
      status: 0,
      steps: `${CHECKS}, ${before}, restore b, record b, record a, ${onAll('start')}`,
    });
  });

  it.each(['inspect b', 'stop b', 'set-aside a', 'restore b', 'record a'])('goes no further if "%s" fails', (step) => {
    expect(push('--restore backup --yes', step)).toMatchObject({ status: 1, steps: expect.stringMatching(`${step}$`) });
  });

  it("stops nothing if a node's machine is unreachable", () => {
    expect(push('--restore backup --yes', 'survey a')).toMatchObject({
      stderr: expect.stringContaining('PEER_UNREACHABLE'),
      steps: 'survey a, survey b, survey vault',
    });
  });

  it('stops nothing without a confirmation', () => {
    expect(push('--restore backup')).toMatchObject({
      status: 2,
      stderr: expect.stringContaining('--yes'),
      steps: CHECKS,
    });
  });

  it('stops nothing if the package is damaged', () => {
    expect(push('--package backup --restore backup --yes')).toMatchObject({
      stderr: expect.stringContaining('nothing was changed'),
      steps: 'survey a, survey b, survey vault',
    });
  });

  it('sets nothing aside if a write arrives before the nodes have stopped', () => {
    write('stopped.json', WITH_LATER_WRITE);
    expect(push('--restore backup --yes')).toMatchObject({
      stderr: expect.stringContaining('the services are stopped'),
      steps: expect.stringMatching(/survey vault$/),
    });
  });

  it("contacts no machine if the backup is damaged, or another cluster's", async () => {
    await init('other');
    expect(push('--restore backup', '', 'other')).toMatchObject({
      stderr: expect.stringContaining('WRONG_CLUSTER'),
      steps: '',
    });
    write('backup', readFileSync(join(folder, 'backup')).subarray(0, -9));
    expect(push('--restore backup')).toMatchObject({ stderr: expect.stringContaining('SNAPSHOT_DAMAGED'), steps: '' });
  });

  it.each([
    '--restore backup a',
    '--restore --yes',
    '--restore backup --start',
    '--yes',
    '--rescue new --package backup',
  ])('rejects %s', (args) => expect(push(args)).toMatchObject({ status: 2, steps: '' }));

  it('is not preceded by a rescue that overwrites a file', () => {
    expect(push('--rescue backup')).toMatchObject({ stderr: expect.stringContaining('already exists'), steps: '' });
  });
});

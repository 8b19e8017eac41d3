import { execFile } from 'node:child_process';
import { dirname, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { configFor, serveCluster, tempFile } from '../../served-cluster.ts';

const BINARY = resolve(import.meta.dirname, '../../../../bin/raftkv.js');
const ITEMS = 4_000;
const EXPORT = '"$NODE" "$BINARY" export --config "$SOURCE"';
const IMPORT = '"$NODE" "$BINARY" import - --config "$TARGET"';

/** Runs a script without `pipefail`. Each exported line has 128 bytes, so a full pipe would end with a whole line. */
async function runScript(script: string) {
  const [source, target] = [await serveCluster(), await serveCluster()];
  await source.send(...Array.from({ length: ITEMS }, (_, i) => `ms k${10_000 + i} 100 q\r\n${'x'.repeat(100)}`));
  const configs = { SOURCE: configFor([source.port]), TARGET: configFor([target.port]) };
  const env = { ...process.env, NODE: process.execPath, BINARY, ...configs };
  return new Promise((done) => {
    execFile('bash', ['-c', script], { env, cwd: dirname(tempFile('')) }, (error, stdout, stderr) =>
      done({ code: error?.code ?? 0, stdout, stderr, items: target.replica.machine.items }),
    );
  });
}

describe('raftkv export | raftkv import -', () => {
  it.each([
    ['k', ITEMS],
    ['none', 0],
  ])('succeeds with the prefix %s', async (prefix, items) => {
    expect(await runScript(`${EXPORT} --prefix ${prefix} | ${IMPORT}`)).toMatchObject({ code: 0, items });
  });

  it.each(['--backup missing', '--backup missing | gzip | gunzip', '--prefx k', '--at never'])(
    'fails if the export fails with %s',
    async (rest) => {
      const stderr = expect.stringContaining('comes from an export that failed');
      expect(await runScript(`${EXPORT} ${rest} | ${IMPORT}`)).toMatchObject({ code: 1, stderr });
    },
  );

  it.each(['TERM', 'KILL'])('imports nothing if the export gets SIG%s while it writes', async (signal) => {
    const script = `mkfifo pipe; ${EXPORT} > pipe & { read -r; kill -${signal} $!; wait; ${IMPORT}; } < pipe`;
    const stderr = expect.stringContaining('IMPORT_INVALID');
    expect(await runScript(script)).toMatchObject({ code: 1, stderr, items: 0 });
  });
});

it('an export whose reader has enough exits without reporting success or failure', async () => {
  const stderr = expect.not.stringMatching(/Exported|EPIPE/);
  expect(await runScript(`set -o pipefail; ${EXPORT} | head -1`)).toMatchObject({ code: 0, stderr });
});

it('a failed export leaves a redirected file empty', async () => {
  expect(await runScript(`${EXPORT} --backup missing > out; cat out`)).toMatchObject({ code: 0, stdout: '' });
});

it.each(['watch', 'follow', 'list'])(
  '`cli %s` ends when its reader has enough, while others write',
  async (command) => {
    const cli = '"$NODE" "$BINARY" cli --config "$SOURCE"';
    const script = `while [ ! -e done ]; do ${cli} set k 1; done >/dev/null &
    ${cli} ${command} | head -1; echo "exit \${PIPESTATUS[0]}"; touch done; wait`;
    expect(await runScript(script)).toMatchObject({ stdout: expect.stringMatching(/^.*k.*\nexit 0\n$/) });
  },
);

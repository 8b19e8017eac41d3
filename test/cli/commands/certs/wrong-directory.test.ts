import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { tlsSettingsFor } from '../../../../src/cli/files/new-config.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';

/** `raftkv certs` without `--out`, in the directory of a cluster named `staging`. */

const MODES = ['--renew', '--missing', '--new-authority', '--drop-old-authority'];
const ON_THE_NODES = '/nonexistent/raftkv';

let folder: string;
const pathOf = (...names: string[]) => join(folder, ...names);
const certs = (...args: string[]) => runCommandInProcess(['certs', ...args]);
const stagingFiles = () =>
  readdirSync(pathOf('staging/certs')).map((name) => readFileSync(pathOf('staging/certs', name), 'utf8'));

function configure(file: string, cluster: string, tlsDirectory: string, ids = [1], host = '127.0.0.1'): string {
  const nodes = ids.map((id) => ({ id, host, clientPort: id, peerPort: id + 3, adminPort: id + 6 }));
  mkdirSync(pathOf(file, '..'), { recursive: true });
  writeFileSync(pathOf(file), JSON.stringify({ cluster, nodes, tls: tlsSettingsFor(tlsDirectory) }));
  return pathOf(file);
}

beforeEach(async () => {
  folder = realpathSync(mkdtempSync(join(tmpdir(), 'raftkv-wrong-directory-')));
  configure('staging/cluster.json', 'staging', 'certs');
  const previous = process.cwd();
  process.chdir(pathOf('staging'));
  onTestFinished(() => {
    process.chdir(previous);
    rmSync(folder, { recursive: true });
  });
  expect((await certs()).code).toBe(0);
});

describe("with another cluster's configuration", () => {
  it.each([
    { name: 'prod', tlsDirectory: 'certs' },
    { name: 'staging', tlsDirectory: 'certs' },
    { name: 'staging', tlsDirectory: ON_THE_NODES },
  ])(
    'writes nothing for $name with its CA in $tlsDirectory, and names the directory',
    async ({ name, tlsDirectory }) => {
      const config = configure('prod/cluster.json', name, tlsDirectory, [1, 2]);
      await certs('--config', config, '--out', pathOf('prod/certs'));
      const before = stagingFiles();
      for (const mode of [[], ...MODES.map((each) => [each])]) {
        const { code, stderr } = await certs('--config', config, ...mode);
        expect(code).toBe(1);
        expect(stderr).toMatch(/meant --out .*prod.certs/);
      }
      expect(stagingFiles()).toEqual(before);
    },
  );

  it('goes by the name if that CA is not on this machine', async () => {
    const before = stagingFiles();
    const config = configure('staging/prod.json', 'prod', ON_THE_NODES);
    expect(await certs('--renew', '--config', config)).toMatchObject({ code: 1 });
    expect(stagingFiles()).toEqual(before);
  });

  it('goes by the hosts if the name is the same too', async () => {
    const before = stagingFiles();
    const config = configure('prod/cluster.json', 'staging', 'certs', [1], 'prod-1');
    expect(await certs('--renew', '--config', config)).toMatchObject({ code: 1 });
    expect(stagingFiles()).toEqual(before);
  });

  it.each([
    { case: 'the other cluster is on this machine', file: 'prod/cluster.json', host: '127.0.0.1' },
    { case: 'both configurations are in one directory', file: 'staging/prod.json', host: 'prod-1' },
  ])('goes by the hosts if $case', async ({ file, host }) => {
    configure('staging/cluster.json', 'staging', 'certs', [1], 'staging-1');
    await certs('--renew');
    const before = stagingFiles();
    const config = configure(file, 'staging', ON_THE_NODES, [1], host);
    expect(await certs('--renew', '--config', config)).toMatchObject({ code: 1 });
    expect(stagingFiles()).toEqual(before);
  });

  it('obeys an explicit --out', async () => {
    const config = configure('prod/cluster.json', 'prod', 'certs');
    expect(await certs('--renew', '--config', config, '--out', 'certs')).toMatchObject({ code: 0 });
  });
});

describe("with the cluster's own configuration", () => {
  it('renews with a new CA that has not been deployed yet', async () => {
    configure('staging/cluster.json', 'staging', '.');
    copyFileSync('certs/ca.crt', 'ca.crt');
    rmSync('certs', { recursive: true });
    await certs();
    expect(await certs('--renew')).toMatchObject({ code: 0 });
  });

  it('renews after the cluster has been renamed and moved', async () => {
    configure('staging/cluster.json', 'shop', 'certs', [1], 'db-1');
    expect(await certs('--renew')).toMatchObject({ code: 0 });
  });

  it('renews after the cluster has moved, with its CA only on the nodes', async () => {
    configure('staging/cluster.json', 'staging', ON_THE_NODES, [1], 'db-1');
    writeFileSync('package.json', '{}');
    expect(await certs('--renew')).toMatchObject({ code: 0 });
  });

  it('names a backup of the configuration that has the old hosts, and the way forward', async () => {
    configure('staging/cluster.old.json', 'staging', ON_THE_NODES, [1], 'db-1');
    await certs('--renew', '--config', 'cluster.old.json', '--out', 'certs');
    configure('staging/cluster.json', 'staging', ON_THE_NODES, [1], 'new-1');
    const stderr = expect.stringMatching(/cluster\.old\.json.*--out certs/s);
    expect(await certs('--renew')).toMatchObject({ code: 1, stderr });
    expect(await certs('--renew', '--out', 'certs')).toMatchObject({ code: 0 });
  });

  it('renews from elsewhere under any name of this machine', async () => {
    for (const host of ['::1', 'localhost', '127.0.0.1']) {
      const config = configure('deploy/cluster.json', 'staging', ON_THE_NODES, [1], host);
      expect(await certs('--renew', '--config', config), host).toMatchObject({ code: 0 });
    }
  });

  it.each([
    ['in place', 'staging/cluster.json', 'certs'],
    ['a copy elsewhere', 'etc/cluster.json', '.'],
    ['only on the nodes', 'deploy/cluster.json', ON_THE_NODES],
  ])('rotates the CA if tls.ca is %s', async (_, file, tlsDirectory) => {
    const config = configure(file, 'staging', tlsDirectory);
    mkdirSync(pathOf('etc'), { recursive: true });
    for (const mode of ['--missing', '--new-authority', '--renew', '--drop-old-authority', '--renew']) {
      // The copy is one step behind.
      if (mode !== '--renew') copyFileSync('certs/ca.crt', pathOf('etc/ca.crt'));
      expect(await certs('--config', config, mode), mode).toMatchObject({ code: 0, stderr: '' });
    }
  });
});

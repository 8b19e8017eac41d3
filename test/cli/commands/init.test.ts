import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { certsCommand } from '../../../src/cli/commands/certs.ts';
import { type InitOptions, initCommand } from '../../../src/cli/commands/init/init.ts';
import { createLocalCluster, ignoreInGit, withHttpPorts } from '../../../src/cli/files/new-config.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { type PortBlock, reservePorts } from '../../../src/library/ports.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';

let folder: string;
let block: PortBlock;
beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-init-'));
  block = await reservePorts(16);
});
afterEach(() => {
  vi.unstubAllEnvs();
  block.release();
  rmSync(folder, { recursive: true });
});

const firstPorts = () => {
  const [clientPort = 0, , , , peerPort = 0, , , , adminPort = 0] = block.ports;
  return { clientPort, peerPort, adminPort };
};

const defaults = () => ({ ...firstPorts(), httpPort: block.ports[12] ?? 0 });

describe('raftkv init', () => {
  let printed = '';
  let warned = '';
  const init = async (options: Partial<InitOptions>) => {
    printed = '';
    warned = '';
    vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
      warned += text;
      return true;
    });
    vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
      printed += text;
      return true;
    });
    const out = join(folder, options.out ?? 'cluster.json');
    await initCommand({ tls: false, ...options, out }, defaults());
    return loadConfig({ file: out, environment: {} }).config;
  };

  it('includes commonly changed settings with their defaults', async () => {
    const config = await init({});
    const { cluster, nodes, optionalHttpPorts } = config;
    const minimal = join(folder, 'minimal.json');
    writeFileSync(minimal, JSON.stringify({ cluster, nodes, optionalHttpPorts, dataDir: config.dataDir }));
    expect({ ...config, file: minimal }).toEqual(loadConfig({ file: minimal, environment: {} }).config);
    expect(nodes.map(({ id, clientPort }) => [id, clientPort])).toEqual([
      [1, firstPorts().clientPort],
      [2, firstPorts().clientPort + 1],
      [3, firstPorts().clientPort + 2],
    ]);
    expect(printed).not.toContain('taken');
  });

  it.each([undefined, 'false'])('refuses network hosts without TLS if RAFTKV_TRUSTED_NETWORK is %s', async (value) => {
    vi.stubEnv('RAFTKV_TRUSTED_NETWORK', value);
    await expect(init({ hosts: ['127.0.0.1', 'db-2'] })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      remedy: expect.stringMatching(/--tls.*RAFTKV_TRUSTED_NETWORK=true/),
    });
    expect(readdirSync(folder)).toEqual([]);
  });

  it.each([
    [{ hosts: ['db-1'] }, true],
    [{ hosts: ['db-1'], tls: true }, false],
    [{ hosts: ['localhost'] }, false],
    [{}, false],
  ])('with RAFTKV_TRUSTED_NETWORK and %j, writes the setting only if it is needed', async (options, isWritten) => {
    vi.stubEnv('RAFTKV_TRUSTED_NETWORK', 'true');
    expect((await init(options)).trustedNetwork).toBe(isWritten);
    expect(printed.includes('"trustedNetwork": true')).toBe(isWritten);
  });

  it('writes no machine-specific paths', async () => {
    await init({});
    expect(JSON.parse(readFileSync(join(folder, 'cluster.json'), 'utf8'))).not.toHaveProperty('$schema');
  });

  it('picks and reports other ports and another data directory if the defaults are taken', async () => {
    const { clientPort } = firstPorts();
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(clientPort, '127.0.0.1', resolve));
    onTestFinished(() => void other.close());
    mkdirSync(join(folder, 'raftkv-data', 'node-1'), { recursive: true });
    const { nodes, dataDir } = await init({ nodes: 1 });
    expect([nodes, dataDir]).toMatchObject([
      [{ ...firstPorts(), clientPort: clientPort + 1 }],
      join(folder, 'raftkv-data-2'),
    ]);
    expect(printed).toContain(`taken; using clientPort ${clientPort + 1}; httpPort ${defaults().httpPort + 1}.`);
    expect(printed).toContain('taken; using raftkv-data-2.');
    const remote = await init({ hosts: ['db-1'], tls: true, out: 'remote.json' });
    expect(remote).toMatchObject({ nodes: [firstPorts()], dataDir: join(folder, 'raftkv-data') });
  });

  it('avoids the ports and data directory of a stopped cluster in the same directory', async () => {
    writeFileSync(join(folder, 'package.json'), '{}');
    await init({ nodes: 1 });
    const { nodes, dataDir } = await init({ nodes: 1, cluster: 'check', out: 'check.json' });
    const { clientPort, peerPort, adminPort } = firstPorts();
    expect(nodes).toMatchObject([{ clientPort: clientPort + 1, peerPort: peerPort + 1, adminPort: adminPort + 1 }]);
    expect(dataDir).toBe(join(folder, 'raftkv-data-2'));
    expect(printed).toMatch(/^Some default ports belong to the cluster in .*cluster\.json; using/);
  });

  it.each([
    [{}, true],
    [{ http: true }, true],
    [{ http: false }, false],
    [{ hosts: ['127.0.0.1'] }, true],
    [{ hosts: ['db-1'], tls: true }, false],
    [{ hosts: ['db-1'], tls: true, http: true }, true],
  ])('with %j, adds an HTTP port: %s', async (options, hasHttp) => {
    expect((await init(options)).nodes[0]?.httpPort).toBe(hasHttp ? defaults().httpPort : undefined);
    expect(printed).not.toContain('default ports');
  });

  it.each([{ nodes: 1 }, { hosts: ['127.0.0.1'] }])('with %j, skips an HTTP port that is in use', async (options) => {
    const { httpPort } = defaults();
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(httpPort, '127.0.0.1', resolve));
    onTestFinished(() => void other.close());
    expect((await init(options)).nodes).toMatchObject([{ ...firstPorts(), httpPort: httpPort + 1 }]);
  });

  it.each([false, true])('warns if it hides the cluster of `raftkv spawn` (with HTTP: %s)', async (http) => {
    mkdirSync(join(folder, 'raftkv-data'));
    await init({ nodes: 1, http, out: 'raftkv-data/cluster.json' });
    await init({ nodes: 1, out: 'other.json' });
    expect(warned).toBe('');
    await init({ nodes: 1 });
    expect(warned).toContain(`will hide the existing cluster in ${join(folder, 'raftkv-data', 'cluster.json')}`);
    expect(warned.includes('"httpPort"')).toBe(!http);
    await expect(init({ nodes: 1 })).rejects.toThrow();
    expect(warned).toBe('');
  });

  /** Runs the command line in a new project, and returns the name of its cluster. */
  const nameOf = async (...args: string[]) => {
    const file = join(mkdtempSync(join(folder, 'project-')), 'cluster.json');
    await runCommandInProcess(['init', '--tls', '--out', file, ...args]);
    return loadConfig({ file, environment: {} }).config.cluster;
  };

  it.each([['--nodes=1'], ['--hosts=127.0.0.1']])('gives two projects different names with %s', async (option) => {
    expect(await nameOf(option)).not.toBe(await nameOf(option));
  });

  it('gives the same name to the same hosts only', async () => {
    const name = await nameOf('--hosts=db-1,db-2,db-3');
    expect(await nameOf('--hosts=db-1,db-2', '--hosts=DB-3')).toBe(name);
    expect(await nameOf('--hosts=db-4,db-5,db-6')).not.toBe(name);
  });

  it('puts one node on each host, and prints the command to run on each', async () => {
    const { cluster, nodes } = await init({ cluster: 'shop', hosts: ['db-1', 'db-2', 'db-3'], tls: true });
    expect(cluster).toBe('shop');
    expect(nodes.map(({ host }) => host)).toEqual(['db-1', 'db-2', 'db-3']);
    expect(printed).toMatch(/raftkv node --id 2 --config .*cluster\.json"? +on db-2\n/);
  });

  it('with --tls, uses the certificates that `raftkv certs` creates', async () => {
    const { tls } = await init({ tls: true });
    const [, certsFolder = ''] = /raftkv certs --config .+ --out "?(.+?[\\/]certs)\b/.exec(printed) ?? [];
    printed = '';
    await certsCommand({ config: join(folder, 'cluster.json'), out: certsFolder, days: 1 });
    const files = [tls?.ca, tls?.clientCert, tls?.clientKey, tls?.cert.replace('{id}', '3')].map(String);
    expect(files.filter((file) => !existsSync(file))).toEqual([]);
    // The configuration already references the certificates.
    expect(printed).not.toContain('Add this to');
  });

  it('does not leave an invalid configuration behind', async () => {
    await expect(init({ hosts: ['a b'] })).rejects.toThrow('nodes[0].host: must be a host name');
    expect(readdirSync(folder)).toEqual([]);
  });
});

describe('the configuration of a local cluster', () => {
  it('has three nodes on the first free ports, with the data next to the file', async () => {
    const { clientPort, peerPort, adminPort, httpPort } = defaults();
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(clientPort + 1, '127.0.0.1', resolve));
    const file = join(folder, 'new', 'cluster.json');
    await createLocalCluster(file, defaults());
    await new Promise((resolve) => other.close(resolve));
    const { config, warnings } = loadConfig({ file, environment: {} });
    expect(warnings).toEqual([]);
    expect(config.dataDir).toBe(join(folder, 'new'));
    expect(config.nodes).toEqual([
      { id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort, httpPort },
      {
        id: 2,
        host: '127.0.0.1',
        clientPort: clientPort + 2,
        peerPort: peerPort + 1,
        adminPort: adminPort + 1,
        httpPort: httpPort + 2,
      },
      {
        id: 3,
        host: '127.0.0.1',
        clientPort: clientPort + 3,
        peerPort: peerPort + 2,
        adminPort: adminPort + 2,
        httpPort: httpPort + 3,
      },
    ]);
  });

  it('goes without HTTP if no port is free', async () => {
    const nodes = [{ id: 1, host: '127.0.0.1', ...firstPorts() }];
    const reserved = Array.from({ length: 1_000 }, (_, i) => defaults().httpPort + i);
    expect(await withHttpPorts(nodes, defaults(), reserved)).toEqual(nodes);
  });

  it('has a name that no other project has', async () => {
    const files = ['a', 'b'].map((project) => join(folder, project, 'cluster.json'));
    for (const file of files) await createLocalCluster(file, defaults());
    expect(new Set(files.map((file) => loadConfig({ file, environment: {} }).config.cluster)).size).toBe(2);
  });

  it('never replaces a file', async () => {
    const file = join(folder, 'cluster.json');
    writeFileSync(file, '');
    await expect(createLocalCluster(file, defaults())).rejects.toMatchObject({ code: 'EEXIST' });
  });
});

describe('the .gitignore of a data directory', () => {
  it('is created in raftkv-data, and never replaced', async () => {
    const file = join(folder, 'raftkv-data', '.gitignore');
    await ignoreInGit(join(folder, 'raftkv-data'));
    expect(readFileSync(file, 'utf8')).toBe('*\n');
    writeFileSync(file, 'mine');
    await ignoreInGit(join(folder, 'raftkv-data'));
    expect(readFileSync(file, 'utf8')).toBe('mine');
  });

  it('is not created in a user-named directory', async () => {
    await ignoreInGit(folder);
    expect(readdirSync(folder)).toEqual([]);
  });
});

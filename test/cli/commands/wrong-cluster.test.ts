import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connectNodes } from '../../../src/cli/admin/bulk-write.ts';
import { loadNodeAccess } from '../../../src/cli/admin/client-access.ts';
import { createGenerator } from '../../../src/cli/commands/bench/generator.ts';
import { createProgram } from '../../../src/cli/program.ts';
import type { Command } from '../../../src/cli/terminal/command.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { serveStore } from '../../support/client-port.ts';
import { closedPort } from '../../support/closed-port.ts';
import { type Cluster, startCluster, untilHighestLevel } from '../../support/cluster.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { serveScript } from './copy/scripted-server.ts';

const HOST = '127.0.0.1';
const folder = mkdtempSync(join(tmpdir(), 'raftkv-wrong-cluster-'));
const backup = join(folder, 'backup');
afterAll(() => rmSync(folder, { recursive: true }));

function writeConfig(settings: object): string {
  const file = join(folder, 'check.json');
  writeFileSync(file, JSON.stringify({ ...settings, cluster: 'check' }));
  return file;
}

/** After `--`, the option would belong to the command that is run. */
function withConfig(args: readonly string[], config: string): string[] {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  return [...args.slice(0, end), '--config', config, ...args.slice(end)];
}

const failureCodeOf = (line: string) => (/^(cli|lock) /.test(line) ? 65 : 1);

const ADDRESS = `--host ${HOST} --client-port ${closedPort(1)} --peer-port ${closedPort(2)} --admin-port ${closedPort(3)}`;
const COMMAND_LINES = [
  'status',
  'top --once',
  'cli set probe x',
  'cli get probe',
  'cli keys',
  'cli watch',
  'cli follow probe -- true',
  'lock probe -- true',
  'copy --from SOURCE',
  'copy --from SOURCE --dry-run',
  'usage',
  'usage --seconds 1',
  'export BACKUP',
  'import BACKUP',
  'bench --seconds 1 --warmup 0 --keys 1 --connections 1',
  'check',
  'member list',
  `member add 2 --no-wait ${ADDRESS}`,
  `member replace 1 2 --no-wait ${ADDRESS}`,
  `member update 1 ${ADDRESS}`,
  'member promote 1',
  'member remove 1',
  'upgrade finish',
  'snapshot save BACKUP',
  'snapshot save --stale BACKUP',
  'snapshot save -',
  'snapshot save --at 1s BACKUP',
  'slowlog',
  'changes',
  'undo --since 1s --apply',
];
/** These read a configuration, but send no requests to a running cluster. */
const LOCAL_COMMANDS = ['bundle', 'spawn', 'node', 'permissions check', 'certs', 'snapshot restore', 'recover'];
/** These treat another cluster as an unreachable one, and go on. The tests in archive/ cover them. */
const ARCHIVE_COMMANDS = ['archive run', 'archive status', 'archive verify'];

describe('a command whose configuration has the ports of another cluster', { tags: 'long' }, () => {
  let cluster: Cluster;
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1, inProcess: true });
    await untilHighestLevel(cluster);
  });
  afterAll(() => cluster.stop());

  it('is tested for every command that takes a configuration', () => {
    const namesUnder = (command: Command, path: string): string[] => [
      ...(command.options.some(({ long }) => long === '--config') ? [path.trim()] : []),
      ...command.commands.flatMap((each) => namesUnder(each, `${path} ${each.name()}`)),
    ];
    const isTested = (name: string) => COMMAND_LINES.some((line) => `${line} `.startsWith(`${name} `));
    const untested = namesUnder(createProgram(), '').filter((name) => !isTested(name));
    expect(untested.sort()).toEqual([...LOCAL_COMMANDS, ...ARCHIVE_COMMANDS].sort());
  });

  it('is recognized without the admin port', async () => {
    const config = configOf([cluster.node(1).clientPort]);
    const { stderr } = await runCommandInProcess(['cli', 'get', 'a', '--config', config]);
    expect(stderr).toContain('node 1 of cluster test');
  });

  it.each(COMMAND_LINES)('fails without reading or changing anything: %s', async (line) => {
    const config = writeConfig(JSON.parse(readFileSync(cluster.operatorFile, 'utf8')));
    const places: Record<string, string> = { SOURCE: `${HOST}:${(await serveStore()).port}`, BACKUP: backup };
    const before = await cluster.status(1);
    const args = line.split(' ').map((word) => places[word] ?? word);
    const { code, stdout, stderr } = await runCommandInProcess(withConfig(args, config));
    expect(stdout + stderr).toContain('the server is node 1 of cluster test');
    expect(code).toBe(failureCodeOf(line));
    if (line !== 'status') expect(stdout).toBe('');
    expect(existsSync(backup)).toBe(false);
    expect((await cluster.status(1))?.lastLogIndex).toBe(before?.lastLogIndex);
  });
});

describe('a command in another project with the same cluster name and ports', () => {
  let cluster: Cluster;
  let stopped: Cluster;
  beforeAll(async () => {
    [cluster, stopped] = await Promise.all([
      startCluster({ nodes: 1, inProcess: true }),
      startCluster({ nodes: 1, inProcess: true }),
    ]);
    await Promise.all([untilHighestLevel(cluster), untilHighestLevel(stopped)]);
    await stopped.kill(1, 'SIGTERM');
  });
  afterAll(() => Promise.all([cluster.stop(), stopped.stop()]));

  /** Creates a project with the running cluster's configuration file, and the identity of a data directory. */
  function cloneWith(directory: string | null, settings?: object): string {
    const project = mkdtempSync(join(folder, 'project-'));
    if (directory !== null) cpSync(join(directory, 'meta'), join(project, 'data/node-1/meta'));
    const text = readFileSync(cluster.file, 'utf8');
    writeFileSync(
      join(project, 'cluster.json'),
      settings ? JSON.stringify({ ...JSON.parse(text), ...settings }) : text,
    );
    return join(project, 'cluster.json');
  }

  it.each([...COMMAND_LINES, 'cli delete --prefix a --yes'])('fails without changing anything: %s', async (line) => {
    const places: Record<string, string> = { SOURCE: `${HOST}:${(await serveStore()).port}`, BACKUP: backup };
    const before = await cluster.status(1);
    const args = line.split(' ').map((word) => places[word] ?? word);
    const { code, stdout, stderr } = await runCommandInProcess(withConfig(args, cloneWith(stopped.directory(1))));
    expect([code, stdout]).toEqual([failureCodeOf(line), '']);
    expect(stderr).toContain('another cluster named test');
    expect(stderr).toContain('(WRONG_CLUSTER)');
    expect((await cluster.status(1))?.lastLogIndex).toBe(before?.lastLogIndex);
  });

  describe.each(['status', 'cli keys'])('%s', (line) => {
    const run = (config: string) => runCommandInProcess([...line.split(' '), '--config', config]);
    const refusal = { code: failureCodeOf(line), stderr: expect.stringContaining('(WRONG_CLUSTER)') };

    it('fails in a clone that has never run, and in a copy that includes the data', async () => {
      expect(await run(cloneWith(null))).toMatchObject(refusal);
      expect(await run(cloneWith(cluster.directory(1)))).toMatchObject(refusal);
    });

    it("works with the nodes' own file, with an operator's version of it, and with the same dataDir", async () => {
      const sameData = cloneWith(null, { dataDir: join(cluster.directory(1), '..') });
      for (const config of [cluster.file, cloneWith(null, { logLevel: 'error' }), sameData])
        expect(await run(config)).toMatchObject({ code: 0 });
    });
  });

  it('compares the cluster id if the node does not report its files', async () => {
    const port = await serveScript((line) =>
      line.startsWith('mn') ? 'MN abcd\r\n' : 'STAT cluster test\r\nSTAT node_id 1\r\nEND\r\n',
    );
    const config = cloneWith(stopped.directory(1), { nodes: [{ ...cluster.node(1), clientPort: port }] });
    const { stderr } = await runCommandInProcess(['cli', 'set', 'a', 'x', '--config', config]);
    expect(stderr).toMatch(/its cluster id, abcd, is not that of the data in .*\n.*\n\(WRONG_CLUSTER\)/);
  });
});

const configOf = (clientPorts: readonly number[]) =>
  writeConfig({
    nodes: clientPorts.map((clientPort, i) => {
      return { id: i + 1, host: HOST, clientPort, peerPort: closedPort(10 + i), adminPort: closedPort(20 + i) };
    }),
  });

/**
 * A client port that reports these cluster names in order, repeating the last. `requests` records which cluster
 * received each request after the handshake.
 */
async function serveNode(...clusters: string[]) {
  const requests: string[] = [];
  let cluster = 'unchecked';
  const nextCluster = () => (cluster = clusters.shift() ?? cluster);
  const port = await serveScript((line) => {
    if (line === 'version') return 'VERSION 1.6.45\r\n';
    if (line.startsWith('mn notice cluster')) return `CLUSTER name=${nextCluster()}\r\nMN\r\n`;
    if (line.startsWith('mn')) return 'MN\r\n';
    if (line === 'stats raftkv') return `STAT cluster ${nextCluster()}\r\nSTAT node_id 1\r\nEND\r\n`;
    requests.push(cluster);
    return 'VA 5 f0 t-1 c1\r\nhello\r\n';
  });
  return { port, requests };
}

describe('the cluster check on a client port', () => {
  const get = (config: string) => runCommandInProcess(['cli', 'get', 'a', '--config', config]);

  it('needs no admin port if the node reports its cluster', async () => {
    const { port } = await serveNode('check');
    expect(await get(configOf([port]))).toEqual({ code: 0, stdout: 'hello', stderr: '' });
  });

  it('rejects a configuration in which just one node belongs to a different cluster', async () => {
    const [right, wrong] = [await serveNode('check'), await serveNode('shop')];
    expect((await get(configOf([wrong.port, right.port]))).stderr).toContain('(WRONG_CLUSTER)');
    expect([...right.requests, ...wrong.requests]).toEqual([]);
  });

  it('rejects a memcached server', async () => {
    const port = await serveScript((line) => (line === 'version' ? 'VERSION 1.6.18\r\n' : 'ERROR\r\n'));
    expect((await get(configOf([port]))).stderr).toMatch(/is not a raftkv node\n.*\n\(WRONG_CLUSTER\)/);
  });

  it.each(['--config', '--url'])('sends nothing to a node that reports no cluster name, with %s', async (option) => {
    const requests: string[] = [];
    const port = await serveScript((line) => {
      if (line.startsWith('stats')) return 'STAT node_id 1\r\nEND\r\n';
      if (line.startsWith('mn')) return 'MN abcd\r\n';
      if (line === 'version') return 'VERSION 1.6.45\r\n';
      requests.push(line);
      return 'EN\r\n';
    });
    const target = option === '--url' ? `raftkv://${HOST}:${port}` : configOf([port]);
    const { code, stderr } = await runCommandInProcess(['cli', 'keys', option, target]);
    expect(stderr).toMatch(/too old for this command.*\nUpgrade the cluster.*\n\(WRONG_CLUSTER\)/);
    expect({ code, requests }).toEqual({ code: 65, requests: [] });
  });
});

describe('a command that reconnects', () => {
  const nodesAt = (...ports: number[]) => loadNodeAccess(loadConfig({ file: configOf(ports), environment: {} }).config);

  it('sends nothing to a node of another cluster: cli', { tags: 'long' }, async () => {
    const { port, requests } = await serveNode('check', 'shop');
    const config = configOf([port]);
    expect((await runCommandInProcess(['cli', 'get', 'a', '--config', config])).stderr).toContain('of cluster shop');
    expect(requests).toEqual([]);
  });

  it('sends nothing to a node of another cluster: copy', async () => {
    const { port, requests } = await serveNode('shop', 'check');
    const sender = connectNodes(await nodesAt(port));
    onTestFinished(() => sender.close());
    await sender.send(['a'], Buffer.from('mg a v\r\n'), 'read');
    expect(requests).toEqual(['check']);
  });

  it('sends nothing to a node of another cluster: bench', async () => {
    const nodes = await nodesAt((await serveNode('shop')).port, (await serveNode('check')).port);
    await expect(createGenerator(nodes.slice(0, 1), 20)).rejects.toThrow('node 1 of cluster shop');
    (await createGenerator(nodes, 20)).close();
  });
});

import { serveStore } from '../support/client-port.ts';
import { type Cluster, until } from '../support/cluster.ts';
import { converse } from '../support/text-client.ts';
import { namesOfHttp } from './http-names.ts';
import { namesInJson } from './json-names.ts';
import type { Names } from './names.ts';
import { Session } from './session.ts';

/**
 * Returns what operators and their tools see of a three-node cluster: exit codes, JSON, routes, metrics and log lines.
 * Two of the nodes are left stopped.
 */
export async function namesOfCluster(cluster: Cluster): Promise<Names> {
  const session = new Session(cluster);
  const [follower = 0] = await cluster.followers();
  await write(cluster, follower);
  await useRoutes(session, follower);
  await useCommands(session);
  await Promise.all([
    useBench(session),
    // An event that reports writes.
    session.event(follower),
  ]);
  await examineStopped(session, follower);
  await useClient(session);
  await copyItems(session);
  const { host, httpPort } = cluster.node(await cluster.leader());
  const http = await namesOfHttp(`http://${host}:${httpPort}`);
  await loseMajority(session);
  return { ...session.names, ...http };
}

/** One of each kind of write, for `raftkv log dump`. */
const WRITES = [
  'set a 0 0 1\r\n1\r\n',
  'add a 0 0 1\r\n1\r\n',
  'replace a 0 0 1\r\n1\r\n',
  'append a 0 0 1\r\n1\r\n',
  'prepend a 0 0 1\r\n1\r\n',
  'cas a 0 0 1 1\r\n1\r\n',
  'incr a 1\r\n',
  'decr a 1\r\n',
  'touch a 0\r\n',
  'gat 0 a\r\n',
  'delete a\r\n',
  'ms a 1\r\n1\r\n',
  'ma a\r\n',
  'mg b N86400\r\n',
  'md a\r\n',
  'flush_all 86400\r\n',
  'begin\r\ncheck none 0\r\nset c 0 0 1\r\n1\r\ncommit\r\n',
  'session\r\n1 incr c 1\r\nsession end\r\n',
  'set c 0 0 1 keepold\r\n1\r\n',
  'set c 0 keep 1\r\n1\r\n',
  'cas c 0 keep 1 1\r\n1\r\n',
];

async function write(cluster: Cluster, id: number): Promise<void> {
  const client = await cluster.connect(id);
  client.send(WRITES.join(''));
  client.end();
  await client.rest();
}

const ADDRESS = { host: '127.0.0.1', clientPort: 1, peerPort: 2, adminPort: 3 };
const ADDRESS_FLAGS = '--host 127.0.0.1 --client-port 1 --peer-port 2 --admin-port 3';

async function useRoutes(session: Session, follower: number): Promise<void> {
  const leader = await session.cluster.leader();
  await session.get('/', leader);
  await session.get('/learn', leader);
  await session.get('/livez', leader);
  await session.get('/readyz', leader);
  await session.get('/status', leader);
  await session.get('/members', leader);
  await session.get('/members', follower, ' of a follower');
  await session.get('/snapshot', leader);
  await session.get('/snapshot?stale', leader);
  await session.get('/nothing', leader);
  await session.metrics(leader);
  await session.post('/check', {}, leader);
  await session.post('/check', {}, follower, ' of a follower');
  await session.post('/upgrade', {}, leader);
  await session.post('/upgrade', {}, follower, ' of a follower');
  await session.post('/status', {}, leader);
  await session.post('/members', { op: 'add', id: 4, address: ADDRESS, joins: false, replaces: 0 }, leader);
  await session.post('/members', { op: 'update', id: 4, address: { ...ADDRESS, adminPort: 4 } }, leader);
  await session.post('/members', { op: 'promote', id: 4 }, leader);
  await session.post('/members', { op: 'remove', id: 4 }, leader);
  await session.post('/members', { op: 'remove', id: 9 }, leader);
  await session.post('/members', { op: 'nonsense' }, leader);
}

async function useCommands(session: Session): Promise<void> {
  await session.exitCode('status');
  await session.exitCode('status --strict');
  await session.exitCode('status --wait');
  await session.exitCode('status --nonsense');
  await session.run('check --json');
  await session.run('upgrade finish --json');
  await session.exitCode(`member add 4 --learner --no-wait --json ${ADDRESS_FLAGS}`);
  await session.run('member list --json');
  await session.exitCode('member promote 4');
  await session.exitCode('member remove 4');
}

async function useBench(session: Session): Promise<void> {
  const command = 'bench --json --seconds 1 --warmup 0 --connections 1 --keys 10 --rate 50 --mix get=1,set=1';
  await session.run(command);
  // The list of warnings has elements only on a busy machine.
  const { 'warnings[]': _, ...facts } = session.names[`raftkv ${command}`] ?? {};
  session.names[`raftkv ${command}`] = facts;
}

async function examineStopped(session: Session, id: number): Promise<void> {
  const { cluster } = session;
  const paths = {
    '<directory>': cluster.directory(id),
    '<backup>': `${cluster.folder}/backup`,
    '<nothing>': '/nothing',
  };
  await cluster.kill(id, 'SIGTERM');
  await session.run('status --json');
  await session.exitCode('status --strict', ' with one node down');
  await session.run('snapshot save <backup>', paths);
  await session.runOffline('snapshot inspect <backup> --json', paths);
  await session.runOffline('snapshot inspect <nothing>', paths);
  await session.runOffline('log verify <directory> --json', paths);
  await session.runOffline('log dump <directory> --json', paths);
  await session.runOffline('status --config <nothing>', paths);
  const isWarning = (line: string) => line.includes('"PEER_UNREACHABLE"');
  const line = await until('the others to warn', async () => cluster.lines().find(isWarning));
  session.names['a warning in the log'] = namesInJson(JSON.parse(line));
}

async function useClient(session: Session): Promise<void> {
  await session.run('cli --json set a 1 --ttl 100');
  // Released lists name the command above, but on a busy machine its item would expire before the last read.
  await session.run('cli --json set a 1 --ttl 86400');
  await session.run('cli --json set a 1 --keep-ttl');
  await session.run('cli --json get a');
  await session.run('cli --json get a none');
  await session.run('cli --json get YQ== --key-base64');
  await session.run('cli --json add a 1');
  await session.run('cli --json cas a 9 1');
  await session.run('cli --json incr a 2');
  await session.run('cli --json keys a');
  await session.run('cli --json list a');
  await session.run('cli --json keys --match a*');
  await session.run('cli --json list --match a*');
  await session.run('cli --json set a 3 --keep-ttl --flags 0');
  // These run until they are interrupted, or only in the shell.
  for (const name of ['follow', 'watch', 'begin', 'commit', 'abort']) await session.exitCode(`cli help ${name}`);
  await session.exitCode('cli decr a');
  await session.exitCode('cli touch a');
  await session.exitCode('cli touch none');
  await session.exitCode('cli delete a');
  await session.exitCode('cli nonsense');
}

async function copyItems(session: Session): Promise<void> {
  const { port } = await serveStore();
  await converse(port, 'set copied 0 0 1\r\n1\r\n');
  const paths = { '<source>': `127.0.0.1:${port}` };
  await session.run('copy --from <source> --dry-run --json', paths);
  await session.run('copy --from <source> --json', paths);
}

async function loseMajority(session: Session): Promise<void> {
  const { cluster } = session;
  await cluster.kill(await cluster.leader());
  const [last = 0] = cluster.running();
  await until('the last node to lose its leader', async () => (await cluster.status(last))?.leader === 0 || undefined);
  await session.exitCode('status', ' without a majority');
  await session.get('/readyz', last, ' without a majority');
  await session.get('/members', last, ' without a majority');
}

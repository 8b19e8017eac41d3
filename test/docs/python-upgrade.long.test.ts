/** Runs examples/raftkv.py, and its last version with marker keys, while real nodes are upgraded to request IDs. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { hasPython, runPython } from '../support/python.ts';
import { releaseOf, requireCommit } from '../support/releases.ts';

/** A release without request IDs. */
const RELEASE = '1.0.0';

const HELPERS = `
import http.client, math, raftkv, released
raftkv.NODE_TIMEOUT_SECONDS = released.NODE_TIMEOUT_SECONDS = 60
raftkv.UPGRADE_WAIT_SECONDS = 0
raftkv._random.choice = lambda nodes: nodes[0]
store = raftkv.Store(nodes, timeout=math.inf)
writes = lambda: store.sum('n'), lambda: store.delete('n'), lambda: store.lock('lock', ttl=600).__enter__()

def report(call):
    try: print(call())
    except raftkv.RaftkvError as error: print(error.reason, error)

def lose_next_response():
    send = http.client.HTTPConnection.request
    def lose(connection, *request):
        send(connection, *request)
        if request[0] not in ('GET', 'OPTIONS'):
            http.client.HTTPConnection.request = send
            connection.getresponse().read()
            raise ConnectionResetError()
    http.client.HTTPConnection.request = lose
`;

let cluster: Cluster;
showLogOfFailure(() => cluster);
afterAll(() => cluster?.stop());

async function python(code: string): Promise<string[]> {
  const nodes = JSON.stringify(cluster.nodes.map(({ host, httpPort }) => `${host}:${httpPort}`));
  return (await runPython(`nodes = ${nodes}\n${HELPERS}\n${code}`, cluster.folder)).stdout.trimEnd().split('\n');
}

async function expectUpgradeErrors(cause: string): Promise<void> {
  const errors = (code: string, details: string) =>
    Array(3).fill(expect.stringMatching(`^UPGRADE_NEEDED ${code}: .*${details}.*1\\.1\\.0.*raftkv upgrade finish`));
  expect(await python('for write in writes: report(write)')).toEqual(errors('NOT_DONE', cause));
  expect(await python('for write in writes: lose_next_response(), report(write)')).toEqual(
    errors('OUTCOME_UNKNOWN', ''),
  );
}

/** Counts with the released file through a lost response, and reads the total with the current file. */
const countWithMarker = () =>
  python(`
old = released.Store(nodes, timeout=120)
with old.lock('lock', ttl=600): lose_next_response(), old.sum('n')
print(store.get('n').value)`);

it.skipIf(!hasPython)('the Python client asks for an upgrade until it is finished, and marker keys work', async () => {
  const oldProgram = join(await builtRelease(RELEASE), 'bin/raftkv.js');
  const upgraded = new Set<number>();
  const upgrade = async (id: number) => {
    upgraded.add(id);
    await cluster.kill(id, 'SIGTERM');
    await cluster.heal();
  };
  cluster = await startCluster({ httpOrigins: [], program: (id) => (upgraded.has(id) ? undefined : oldProgram) });
  await untilHighestLevel(cluster, releaseOf(RELEASE).level);
  const example = execFileSync('git', ['show', `${requireCommit(RELEASE)}:examples/raftkv.py`], {
    cwd: import.meta.dirname,
  });
  writeFileSync(join(cluster.folder, 'released.py'), example);

  await expectUpgradeErrors('runs an older release');
  expect(await countWithMarker()).toEqual(['1']);

  await upgrade(1);
  await expectUpgradeErrors('');
  expect(await countWithMarker()).toEqual(['2']);

  for (const id of [2, 3]) await upgrade(id);
  await expectUpgradeErrors('the cluster level is too low');
  expect(await countWithMarker()).toEqual(['3']);

  await until('the upgrade', async () => (await cluster.command('upgrade', 'finish')).code === 0 || undefined);
  await untilHighestLevel(cluster);
  await cluster.caughtUp();
  expect(await countWithMarker()).toEqual(['4']);
  expect(await python(`with store.lock('lock', ttl=600): print(store.sum('n'))`)).toEqual(['5']);

  const old = await startCluster({ nodes: 1, httpOrigins: [], program: () => oldProgram });
  try {
    const mixed = `raftkv.Store(['127.0.0.1:${old.node(1).httpPort}', nodes[0]], timeout=120)`;
    expect(await python(`print(${mixed}.sum('n'))`), 'skips an old node').toEqual(['6']);
  } finally {
    await old.stop();
  }
});

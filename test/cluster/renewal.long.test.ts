import { cpSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { afterEach, expect, it } from 'vitest';
import { type Client, connect } from '../../src/client/main.ts';
import { certificatesIn } from '../../src/config/pem.ts';
import { type Cluster, createCluster, showLogOfFailure, until, untilAllVote } from '../support/cluster.ts';
import { connect as connectOnce } from '../support/memcached-client.ts';
import { hasOpenssl, verifyStrictly } from '../support/openssl.ts';

/**
 * The authority of a cluster is replaced as docs/guides/security.md says, while clients with certificates write all the time.
 * Each node has a folder of its own, as on a machine of its own, to which the operator copies files.
 */

const released = resolve(import.meta.dirname, '../fixtures/tls-06fd9c8');
const IDS = [1, 2, 3];
const RELOADED = 'reloaded certificate and authority';

let cluster: Cluster | undefined;
showLogOfFailure(() => cluster);
afterEach(async () => {
  await cluster?.stop();
  cluster = undefined;
});

interface Machines {
  readonly cluster: Cluster;
  /** The folder of `raftkv certs`. */
  readonly made: string;
  readonly certs: (...options: string[]) => Promise<void>;
  /** Copies files of the operator to a node's machine, which replaces each as a whole. */
  readonly copy: (to: number | 'client', ...files: string[]) => void;
  /** What a client shows that reads its files anew. */
  readonly client: () => ConnectionOptions;
}

async function startMachines(): Promise<Machines> {
  const tlsOf = (id: number) => ({ ca: `${id}/ca.crt`, cert: `${id}/node-${id}.crt`, key: `${id}/node-${id}.key` });
  // The test asks for the status without a certificate.
  const started = await createCluster({
    inProcess: true,
    settings: (id) => ({ tls: { ...tlsOf(id), admin: 'plain' } }),
  });
  cluster = started;
  const made = join(started.folder, 'operator');
  cpSync(released, made, { recursive: true });
  const copy = (to: number | 'client', ...files: string[]) => {
    const machine = join(started.folder, `${to}`);
    mkdirSync(machine, { recursive: true });
    for (const file of files) {
      writeFileSync(join(machine, 'new'), readFileSync(join(made, file)), { mode: 0o600 });
      renameSync(join(machine, 'new'), join(machine, file));
    }
  };
  for (const id of IDS) copy(id, 'ca.crt', `node-${id}.key`, `node-${id}.crt`);
  copy('client', 'ca.crt', 'client.key', 'client.crt');
  await Promise.all(IDS.map((id) => started.start(id)));
  await Promise.all(IDS.map((id) => started.serving(id)));
  await untilAllVote(started);
  const own = (file: string) => readFileSync(join(started.folder, 'client', file));
  return {
    cluster: started,
    made,
    copy,
    async certs(...options) {
      expect(await started.command('certs', '--out', made, ...options)).toMatchObject({ code: 0, stderr: '' });
    },
    client: () => ({ ca: own('ca.crt'), cert: own('client.crt'), key: own('client.key') }),
  };
}

/**
 * For each node a client that connects anew for each write, but not while the node restarts; and one that stays
 * connected to any node.
 */
function startWriters({ cluster: { nodes, addresses }, client }: Machines, restarting: ReadonlySet<number>) {
  let isOver = false;
  let writes = 0;
  const perNode = nodes.map(async ({ id, clientPort }) => {
    while (!isOver) {
      if (!restarting.has(id)) {
        const connection = await connectOnce(clientPort, undefined, client()).catch((error) => {
          if (!restarting.has(id)) throw error;
          return null;
        });
        const reply = await connection?.set(`own.${id}`, `${writes}`).catch((error) => {
          if (!restarting.has(id)) throw error;
        });
        if (reply === 'STORED') writes++;
        connection?.destroy();
      }
      await new Promise((done) => setTimeout(done, 50));
    }
  });
  const staying: Client[] = [connect({ nodes: addresses, tls: client() })];
  const counting = (async () => {
    let counted = 0n;
    while (!isOver) {
      expect(await staying.at(-1)?.incr('count')).toBe(++counted);
      await new Promise((done) => setTimeout(done, 5));
    }
  })();
  const all = Promise.all([...perNode, counting]);
  // It is awaited at the end, or when the test fails for another reason.
  all.catch(() => {});
  return {
    /** A program that takes its new certificate. */
    renew() {
      staying.push(connect({ nodes: addresses, tls: client() }));
    },
    async progress(): Promise<void> {
      const enough = writes + 2 * nodes.length;
      await Promise.race([all, until('more writes', async () => writes >= enough || undefined)]);
    },
    async finish(): Promise<void> {
      isOver = true;
      await all;
      for (const each of staying) each.close();
    },
  };
}

// Either order of two authorities in ca.crt works: config/tls-files.test.ts.
it('changes from an authority of 06fd9c8 to a new one without a failed write', async (test) => {
  const machines = await startMachines();
  const { cluster: nodes, made, certs, copy, client } = machines;
  const former = client();
  const restarting = new Set<number>();
  const writers = startWriters(machines, restarting);
  const reloads = () => nodes.lines().filter((line) => line.includes(RELOADED)).length;
  /** Copies and waits, as the page for operators says. */
  const deliver = async (ids: readonly number[], filesOf: (id: number) => string[]) => {
    const expected = reloads() + ids.length;
    for (const id of ids) copy(id, ...filesOf(id));
    await until('the nodes to reload', async () => reloads() >= expected || undefined);
    await writers.progress();
  };
  const restart = async (id: number) => {
    restarting.add(id);
    expect(await nodes.kill(id, 'SIGTERM')).toBe(0);
    await nodes.start(id);
    await nodes.serving(id);
    restarting.delete(id);
    await writers.progress();
  };

  await writers.progress();
  await certs('--new-authority');
  expect(certificatesIn(readFileSync(join(made, 'ca.crt'), 'latin1'))).toHaveLength(2);
  await deliver(IDS, () => ['ca.crt']);
  copy('client', 'ca.crt');

  await certs('--renew');
  for (const id of IDS) {
    await deliver([id], () => [`node-${id}.key`, `node-${id}.crt`]);
    // New links between nodes with certificates of both authorities.
    if (id < 3) await restart(id);
  }
  copy('client', 'client.key', 'client.crt');
  writers.renew();

  await certs('--drop-old-authority');
  await deliver(IDS, () => ['ca.crt']);
  copy('client', 'ca.crt');
  for (const id of IDS) await restart(id);
  await writers.finish();

  expect(nodes.lines().filter((line) => /TLS_REFUSED|TLS_INVALID|PEER_REFUSED/.test(line))).toEqual([]);
  const refused = connectOnce(nodes.node(1).clientPort, undefined, { ...former, ca: client().ca });
  await expect(refused.then((connection) => connection.set('a', 'x'))).rejects.toThrow();
  test.skip(!hasOpenssl, 'all but the strict check has passed: there is no openssl');
  for (const id of IDS)
    expect(verifyStrictly(join(nodes.folder, `${id}/ca.crt`), join(nodes.folder, `${id}/node-${id}.crt`))).toBe('');
});

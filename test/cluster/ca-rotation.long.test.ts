import { cpSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { afterEach, expect, it } from 'vitest';
import { type Client, connect } from '../../src/client/main.ts';
import { parseCertificates } from '../../src/config/pem.ts';
import { type Cluster, createCluster, showLogOfFailure, until, untilAllVote } from '../support/cluster.ts';
import { connect as connectOnce } from '../support/memcached-client.ts';
import { hasOpenssl, verifyStrictly } from '../support/openssl.ts';

/**
 * Rotates a cluster's CA as described in docs/guides/security.md, while clients with certificates write continuously.
 * Each node has its own directory, standing in for a machine to which the operator copies files.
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
  /** The output directory of `raftkv certs`. */
  readonly made: string;
  readonly certs: (...options: string[]) => Promise<void>;
  /** Copies the operator's files to a node's machine, replacing each atomically. */
  readonly copy: (to: number | 'client', ...files: string[]) => void;
  /** The TLS options of a client that has just reread its files. */
  readonly client: () => ConnectionOptions;
}

async function startMachines(): Promise<Machines> {
  const tlsOf = (id: number) => ({ ca: `${id}/ca.crt`, cert: `${id}/node-${id}.crt`, key: `${id}/node-${id}.key` });
  // The test requests the status without a certificate.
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
 * Starts one client per node that reconnects for each write (except while that node restarts), and one long-lived
 * client that uses any node.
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
    /** Simulates an application that loads its new certificate. */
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

// Two CAs work in either order in ca.crt; see config/tls-files.test.ts.
it('rotates from a CA created by 0.1.0 to a new CA without a failed write', async (test) => {
  const machines = await startMachines();
  const { cluster: nodes, made, certs, copy, client } = machines;
  const former = client();
  const restarting = new Set<number>();
  const writers = startWriters(machines, restarting);
  const reloads = () => nodes.lines().filter((line) => line.includes(RELOADED)).length;
  /** Copies the files and waits, as the guide describes. */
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
  expect(parseCertificates(readFileSync(join(made, 'ca.crt'), 'latin1'))).toHaveLength(2);
  await deliver(IDS, () => ['ca.crt']);
  copy('client', 'ca.crt');

  await certs('--renew');
  for (const id of IDS) {
    await deliver([id], () => [`node-${id}.key`, `node-${id}.crt`]);
    // Forces new peer connections between nodes with certificates from different CAs.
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

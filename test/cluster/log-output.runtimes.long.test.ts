import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { startKeyedLoad } from '../support/load.ts';
import { findMismatches } from '../support/stored-data.ts';

/**
 * Three nodes that cannot write log output: node 1 logs to a full disk, node 2 to a full pipe that nothing reads, and
 * node 3 to a pipe whose reader has exited.
 */
const PIPE_BYTES = 64 * 1024;
const LAUNCHER = `
  fifo=$(mktemp -u "$FOLDER/XXXXXX") && mkfifo "$fifo" && exec 5<>"$fifo" 6>"$fifo"
  case " $* " in
    *' --id 1 '*) exec "$0" "$@" >/dev/full 5>&- 6>&- ;;
    *' --id 2 '*) head -c ${PIPE_BYTES} /dev/zero >&5; exec "$0" "$@" >&6 6>&- ;;
    *) exec "$0" "$@" >&6 5>&- 6>&- ;;
  esac`;
const CLIENTS = 6;
/** Each reload makes the nodes log a few lines. */
const RELOADS = 100;

let folder: string;
let cluster: Cluster;
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-log-'));
  const launcher = ['env', `FOLDER=${folder}`, 'sh', '-c', LAUNCHER];
  cluster = await startCluster({ launcher, settings: { logLevel: 'debug' } });
});
afterAll(async () => {
  await cluster?.stop();
  rmSync(folder, { recursive: true });
});

describe.skipIf(process.platform !== 'linux')('nodes that cannot write their log', () => {
  it('serve, answer probes, and fail no request while each of them is restarted', async () => {
    const { load, stored } = startKeyedLoad(cluster, 'log', { clients: CLIENTS, pauseMs: 2 });
    for (const { id, adminPort } of cluster.nodes) {
      for (let i = 0; i < RELOADS; i++) {
        process.kill(cluster.pid(id), 'SIGHUP');
        await load.progress(1);
      }
      expect((await fetch(`http://127.0.0.1:${adminPort}/livez`)).status).toBe(200);
      await load.avoid(id);
      expect(await cluster.kill(id, 'SIGTERM')).toBe(0);
      await cluster.start(id);
      await cluster.serving(id);
      await load.avoid();
      await load.progress(100);
    }
    await load.stop();
    expect({ errors: load.errors, unknown: load.unknown() }).toEqual({ errors: [], unknown: 0 });
    expect(cluster.lines().filter((line) => !line.startsWith('test harness'))).toEqual([]);
    await cluster.caughtUp();
    for (const { id } of cluster.nodes) expect(await findMismatches(cluster, id, stored)).toEqual([]);
  });
});

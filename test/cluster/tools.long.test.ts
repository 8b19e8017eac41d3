import { execFile, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';

/** Runs Debian's builds of common memcached administration tools. */
const MEMCACHED_TOOL = '/usr/share/memcached/scripts/memcached-tool';
const CHECK_MEMCACHED = '/usr/lib/nagios/plugins/check_memcached';
const hasTool = existsSync(MEMCACHED_TOOL) && spawnSync('perl', ['-v']).error === undefined;
const hasCheck = existsSync(CHECK_MEMCACHED);
const hasDump = spawnSync('memcdump', ['--version']).error === undefined;
if (!hasTool) console.warn("skipped: no memcached-tool on this machine (Debian's memcached)");
if (!hasCheck) console.warn("skipped: no check_memcached on this machine (Debian's monitoring-plugins-contrib)");
if (!hasDump) console.warn("skipped: no memcdump on this machine (Debian's libmemcached-tools)");

let cluster: Cluster;
let server: string;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, inProcess: true });
  const { host, clientPort } = cluster.node(1);
  server = `${host}:${clientPort}`;
  const client = await cluster.connect(1);
  await client.set('one', 'x'.repeat(100));
  await client.set('a/b', 'y'.repeat(100));
});
afterAll(() => cluster?.stop());

describe.skipIf(!hasTool)('memcached-tool', () => {
  it('displays the items as one class', async () => {
    const { output, errors } = await run(MEMCACHED_TOOL, [server, 'display']);
    // The columns: #, Item_Size, Max_age, Pages, Count, Full?, Evicted, Evict_Time, OOM.
    expect(output.split('\n')[1]).toMatch(/^ +1 +\d+B +0s +1 +2 +no +0 +0 +0$/);
    expect(errors).toBe('');
  });

  it.each([
    ['stats', /^ +curr_items +2$/m],
    ['settings', /^ +item_size_max +1048576$/m],
    ['sizes', /^ +sizes_status +disabled$/m],
    ['keys', /^key=a%2Fb exp=-1 /m],
    ['dump', /^add a\/b 0 0 100\r\ny{100}\r$/m],
  ])('shows %s', async (mode, expected) => {
    expect((await run(MEMCACHED_TOOL, [server, mode])).output).toMatch(expected);
  });
});

describe.skipIf(!hasCheck)('check_memcached', () => {
  it('reports the node as healthy, and stores its history there', async () => {
    expect((await run(CHECK_MEMCACHED, ['-H', server])).output).toMatch(/^OK: /);
    expect(await (await cluster.connect(1)).get('check_memcached')).toContain('cmd_get=');
  });
});

describe.skipIf(!hasDump)('memcdump', () => {
  it('lists every key', async () => {
    const { output } = await run('memcdump', [`--servers=${server}`]);
    expect(output.split('\n')).toEqual(expect.arrayContaining(['one', 'a/b']));
  });
});

function run(program: string, args: readonly string[]): Promise<{ output: string; errors: string }> {
  return new Promise((resolve) => {
    execFile(program, args, { timeout: 60_000 }, (_error, output, errors) => resolve({ output, errors }));
  });
}

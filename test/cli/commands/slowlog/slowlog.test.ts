import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { SlowLogEntry } from '../../../../src/server/diagnostics/slow-log.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';

/** What a fake admin port responds with; null if it drops every connection. */
type FakeResponse = readonly [status: number, body: object] | null;

const OLD_NODE: FakeResponse = [404, { error: 'unknown path /slowlog', paths: ['/status'] }];

const entry = (changes: Partial<SlowLogEntry>): SlowLogEntry => ({
  ...{ atMs: 0, durationMs: 912, cause: 'stall', command: 'set', key: 'cart:1', isKeyTruncated: false },
  ...{ user: null, client: '10.0.0.7:5000', outcome: 'completed', count: 1, ...changes },
});

function logOf(nodeId: number, requests: SlowLogEntry[], changes = {}): FakeResponse {
  return [200, { cluster: 'demo', nodeId, thresholdMs: 100, total: requests.length, requests, stalls: [], ...changes }];
}

async function slowlog(responses: readonly FakeResponse[], ...args: string[]) {
  const nodes = [];
  for (const [i, fake] of responses.entries()) {
    const server = createServer((_, response) =>
      fake === null ? response.destroy() : response.writeHead(fake[0]).end(JSON.stringify(fake[1])),
    );
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    onTestFinished(() => void server.close());
    const adminPort = (server.address() as AddressInfo).port;
    // The command uses only the admin port.
    nodes.push({ id: i + 1, host: '127.0.0.1', clientPort: 2001 + i, peerPort: 2101 + i, adminPort });
  }
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.json');
  writeFileSync(file, JSON.stringify({ cluster: 'demo', nodes }));
  return runCommandInProcess(['slowlog', '--config', file, ...args]);
}

describe('raftkv slowlog', () => {
  it('explains the meta commands that the client library sends', async () => {
    expect((await slowlog([logOf(1, [entry({ command: 'ma' })])])).stdout).toContain('ma (incr)');
  });

  it('merges the nodes by time, explains the causes, and names the nodes that are missing', async () => {
    const { code, stdout } = await slowlog([
      logOf(1, [entry({ atMs: 2000 })], { stalls: [{ atMs: 1000, durationMs: 912, cpuMs: 1 }] }),
      logOf(2, [entry({ atMs: 1000, cause: 'leader', outcome: 'timeout', user: 'shop', count: 40 })]),
      OLD_NODE,
      null,
      logOf(5, [entry({ key: 'foreign' })], { cluster: 'other' }),
    ]);
    expect(code).toBe(0);
    expect(stdout.split('\n')).toEqual([
      '2 requests took 100 ms or more since the nodes started.',
      '',
      'TIME (UTC)           NODE  DURATION  CAUSE             COUNT  CLIENT         USER  COMMAND  KEY',
      '1970-01-01 00:00:01  2     912 ms    leader (timeout)  40     10.0.0.7:5000  shop  set      cart:1',
      '1970-01-01 00:00:02  1     912 ms    stall             1      10.0.0.7:5000  -     set      cart:1',
      '',
      expect.stringMatching(/^stall: /),
      expect.stringMatching(/^leader: /),
      '',
      '1970-01-01 00:00:01  Node 1 stalled for 912 ms: the process was paused, swapped out or starved of CPU.',
      '',
      'Warning: node 3 is not included: the node is too old for this command: unknown path /slowlog.',
      'Warning: node 4 is not included: connection lost.',
      'Warning: node 5 is not included: the server is node 5 of cluster other.',
      '',
    ]);
  });

  it('escapes keys and user names', async () => {
    const { stdout } = await slowlog([logOf(1, [entry({ key: 'a\x1b[2J\nb\x9b', user: 'e\u202eve\r' })])]);
    expect(stdout).toContain('e\\u202eve\\u000d  set      a\\u001b[2J\\u000ab\\u009b\n');
  });

  it('prints the newest entries as JSON', async () => {
    const entries = [entry({}), entry({ atMs: 1, key: '\xc3\xa9' }), entry({ atMs: 2, key: '\xff' })];
    const { stdout } = await slowlog([logOf(1, entries), OLD_NODE], '--json', '--limit', '2');
    expect(JSON.parse(stdout)).toMatchObject({
      nodes: [{ node: 1, thresholdMs: 100, total: 3 }],
      missing: [{ node: 2 }],
      requests: [{ node: 1, key: 'é' }, { keyBase64: '/w==' }],
      omitted: 1,
    });
  });

  it('lists the busiest clients of all nodes first', async () => {
    const clientsOf = (nodeId: number, client: string, requests: number): FakeResponse => {
      const clients = [{ client, user: null, connections: 1, requests, writes: requests, receivedBytes: 2048 }];
      return [200, { cluster: 'demo', nodeId, sampleMs: 1000, clients }];
    };
    const { stdout } = await slowlog([clientsOf(1, '10.0.0.1:1', 20), clientsOf(2, '10.0.0.2:2', 9000)], '--clients');
    expect(stdout).toMatch(/\n10\.0\.0\.2:2 +- +2 +1 +9,000 +9,000 +2(\.0)? KiB\n10\.0\.0\.1:1 /);
  });

  it.each([
    ['PEER_UNREACHABLE', OLD_NODE],
    ['ACCESS_REFUSED', [403, { error: 'permission denied' }] as const],
  ])('fails with %s if no node responds', async (errorCode, response) => {
    const { code, stdout, stderr } = await slowlog([response, null]);
    expect([code, stdout]).toEqual([1, '']);
    expect(stderr).toContain(`(${errorCode})`);
  });
});

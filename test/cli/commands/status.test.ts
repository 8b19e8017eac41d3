import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { statusCommand } from '../../../src/cli/commands/status.ts';
import { closedPort } from '../../support/closed-port.ts';

/** Tests `raftkv status` against fake nodes with scripted `/status` responses. */

let folder: string;
let servers: Server[];
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-status-'));
  servers = [];
});
afterEach(async () => {
  vi.restoreAllMocks();
  rmSync(folder, { recursive: true });
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
});

/** Serves the bodies in order, repeating the last one. */
async function serve(...bodies: string[]): Promise<number> {
  const server = createServer((_request, response) => response.end(bodies.length > 1 ? bodies.shift() : bodies[0]));
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  return typeof address === 'object' && address ? address.port : 0;
}

const CLUSTER_ID = '0123456789abcdef'.repeat(2);

const answer = (nodeId: number, term: number, leader: number, changes: object = {}) =>
  JSON.stringify({
    cluster: 'demo',
    nodeId,
    version: '1.0.0',
    build: '1.0.0',
    ready: leader !== 0,
    reason: leader === 0 ? 'no leader' : '',
    certificateExpiryMs: null,
    replica: {
      role: leader === nodeId ? 'leader' : 'follower',
      term,
      leader,
      commitIndex: 41,
      appliedIndex: 41,
      logBytes: 64 * 1024 * 1024,
      nodeId,
      clusterId: CLUSTER_ID,
      lifecycle: 'normal',
      voters: [1, 2, 3],
      learners: [],
      snapshotIndex: nodeId === 1 ? 30 : 0,
      snapshotBytes: 2048,
      snapshotting: nodeId === 3,
      storeBytes: 1024,
      peersConnected: [1, 2, 3].filter((id) => id !== nodeId),
      refusesWrites: false,
      healthProblem: '',
      replicaProblem: '',
      warnings: [],
    },
    ...changes,
  });

/** The status of a follower of node 2 in term 3, with `changes` applied to its replica status. */
const replicaAnswer = (nodeId: number, changes: object): string =>
  answer(nodeId, 3, 2, { replica: { ...JSON.parse(answer(nodeId, 3, 2)).replica, ...changes } });

/** Runs the command against one fake node per body or list of bodies. Null stands for a node that is down. */
async function status(
  bodies: readonly (string | readonly string[] | null)[],
  { json = false, strict = false, wait }: { json?: boolean; strict?: boolean; wait?: number } = {},
): Promise<{ code: number; output: string }> {
  const adminPorts = await Promise.all(
    bodies.map((body, i) => (body === null ? closedPort(i) : serve(...[body].flat()))),
  );
  const nodes = adminPorts.map((adminPort, i) => ({
    id: i + 1,
    host: '127.0.0.1',
    clientPort: i + 1,
    peerPort: i + 101,
    adminPort,
  }));
  const config = join(folder, 'cluster.json');
  writeFileSync(config, JSON.stringify({ cluster: 'demo', nodes }));
  let output = '';
  vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
    output += String(text);
    return true;
  });
  const code = await statusCommand({ config, json, strict, wait });
  return { code, output };
}

describe('raftkv status', () => {
  it.each([80, 40])('fits a terminal of %i columns without omitting anything', async (width) => {
    const reason = 'waiting for a snapshot from the leader, which has already discarded the missing log entries';
    const bodies = [answer(1, 3, 2, { ready: false, reason }), answer(2, 3, 2), null];
    const piped = await status(bodies);
    const { columns } = process.stdout;
    onTestFinished(() => {
      process.stdout.columns = columns;
    });
    process.stdout.columns = width;
    const { output } = await status(bodies);
    expect(output.split('\n').filter((line) => line.length > width)).toEqual([]);
    expect(new Set(output.split(/\s+/))).toEqual(new Set(piped.output.split(/\s+/)));
  });

  const leaderless = (id: number, lifecycle: string, term = 0) => replicaAnswer(id, { leader: 0, lifecycle, term });

  it.each<[what: string, bodies: (string | null)[], isAdvised: boolean]>([
    ['all nodes lost data', [1, 2, 3].map((id) => leaderless(id, 'recovering')), true],
    ['two nodes are empty', [leaderless(1, 'normal', 3), ...[2, 3].map((id) => leaderless(id, 'uninitialized'))], true],
    ['one node lost data and one is down', [leaderless(1, 'normal', 3), leaderless(2, 'recovering'), null], true],
    [
      'a majority is intact',
      [leaderless(1, 'normal', 3), leaderless(2, 'normal', 3), leaderless(3, 'recovering')],
      false,
    ],
    ['a new cluster waits for a node', [leaderless(1, 'uninitialized'), leaderless(2, 'uninitialized'), null], false],
  ])(
    'gives the steps of a recovery only if data was lost and no majority is intact: %s',
    async (_what, bodies, isAdvised) => {
      const { output } = await status(bodies);
      expect(output.includes('raftkv recover --force-new-cluster --id ID')).toBe(isAdvised);
    },
  );

  it.each<[what: string, bodies: (string | null)[], step: string]>([
    ['two nodes are down', [null, null, leaderless(3, 'normal', 3)], 'Next step: start nodes 1 and 2,'],
    ['all nodes are down', [null, null, null], 'Next step: start nodes 1, 2 and 3,'],
    ['a majority is up', [null, leaderless(2, 'normal', 3), leaderless(3, 'normal', 3)], 'Next step: fix the health'],
    ['data was lost', [1, 2, 3].map((id) => leaderless(id, 'recovering')), '1. Bring the nodes back'],
  ])('names a next step without a leader, and the guide for lost machines: %s', async (_what, bodies, step) => {
    const { output } = await status(bodies);
    expect(output).toContain(step);
    expect(output).toContain('docs/guides/backup-and-restore.md#recover-from-lost-machines\n');
  });

  it('does not advise emptying a node of another cluster while no leader could rebuild it', async () => {
    const foreign = replicaAnswer(3, { leader: 0, clusterId: 'f'.repeat(32) });
    const { output } = await status([leaderless(1, 'normal', 3), null, foreign]);
    expect(output).toContain('node 3 belongs to a different cluster');
    expect(output).not.toContain('move its data directory');
    expect(output).toContain('Next step: start node 2,');
  });

  it('shows every node, and succeeds if a majority agrees on a leader', async () => {
    const { code, output } = await status([answer(1, 3, 2), answer(2, 3, 2), null]);
    expect(code).toBe(0);
    expect(output).toBe(
      [
        'node  clients      role      term  leader  committed  applied  log     snapshot  build  state',
        '1     127.0.0.1:1  follower  3     2       41         41       64 MiB  2 KiB     1.0.0  ready',
        '2     127.0.0.1:2  leader    3     2       41         41       64 MiB  -         1.0.0  ready',
        '3     127.0.0.1:3  -         -     -       -          -        -       -         -      unreachable: connection refused',
        '',
        `Cluster id: ${CLUSTER_ID}.`,
        'Cluster demo: node 2 leads.',
        'Health problem: node 3 is unreachable: connection refused',
        '',
      ].join('\n'),
    );
  });

  it.each<[what: string, access: object | undefined, problems: string[]]>([
    ['the same files', {}, []],
    ['an older version', undefined, []],
    ['a withheld fingerprint of the passwords', { passwords: null }, []],
    [
      'other users',
      { users: 'x', passwords: 'x' },
      ['the users differ between nodes 1, 2 and node 3; give all nodes the same authFile'],
    ],
    [
      'other passwords and permissions',
      { passwords: 'x', permissions: 'x' },
      [
        'the passwords differ between nodes 1, 2 and node 3; give all nodes the same authFile',
        'the permissions differ between nodes 1, 2 and node 3; give all nodes the same permissionsFile',
      ],
    ],
    [
      'no permissions file',
      { permissions: null },
      [
        'the permissions differ between nodes 1, 2 and node 3 (no permissionsFile); give all nodes the same permissionsFile',
      ],
    ],
  ])('compares users and permissions if one node has %s', async (_what, changes, problems) => {
    const access = { users: 'a', passwords: 'b', permissions: 'c' };
    const third = answer(3, 3, 2, { access: changes && { ...access, ...changes } });
    const bodies = [answer(1, 3, 2, { access }), answer(2, 3, 2, { access }), third];
    expect(JSON.parse((await status(bodies, { json: true })).output).accessDifferences).toEqual(problems);
    const { code, output } = await status(bodies, { strict: true });
    expect([code, output.match(/(?<=^Warning: ).*(?=\.$)/gm) ?? []]).toEqual([0, problems]);
  });

  it.each<[what: string, bodies: (string | null)[]]>([
    ['no node is there', [null, null, null]],
    ['a minority names a leader', [answer(1, 3, 1), null, null]],
    ['the nodes name leaders of different terms', [answer(1, 3, 1), answer(2, 4, 1), null]],
    ['the nodes name different leaders', [answer(1, 3, 1), answer(2, 3, 2), null]],
    ['the nodes know no leader', [answer(1, 3, 0), answer(2, 3, 0), answer(3, 3, 0)]],
    [
      'the nodes still recover',
      [1, 2, 3].map((id) => answer(id, 0, 0, { replica: null, ready: false, reason: 'recovering' })),
    ],
  ])('fails if %s', async (_what, bodies) => {
    const { code, output } = await status(bodies);
    expect(code).toBe(1);
    expect(output).toMatch(/has no leader that a majority of its 3 voters follows\.\n/);
  });

  it('ignores a response from a different cluster or from the wrong node', async () => {
    const { code, output } = await status([answer(1, 3, 2, { cluster: 'other' }), answer(1, 3, 2), answer(3, 3, 2)]);
    expect(code).toBe(1);
    expect(output).toContain('unreachable: the server is node 1 of cluster other');
    expect(output).toContain('unreachable: the server is node 1 of cluster demo');
  });

  it.each(['<html>', '{}', 'null', '{"cluster":"demo","nodeId":1,"ready":true,"replica":5}'])(
    'sees that %s is no answer',
    async (body) => {
      expect((await status([body])).output).toContain('unreachable: the server is not a raftkv node');
    },
  );

  it('counts voters, not learners, and reports health problems', async () => {
    const members = { voters: [2, 4, 5], learners: [1], healthProblem: 'the disk of node 2 is full' };
    const { code, output } = await status([replicaAnswer(1, members), replicaAnswer(2, members), null]);
    expect(code).toBe(1);
    expect(output).toMatch(/^1 .* learner /m);
    expect(output.match(/Health problem: the disk of node 2 is full\n/g)).toHaveLength(1);
    expect(output).toContain('Health problem: not in cluster.json, but members: 4, 5\n');
    const alone = { voters: [2], learners: [1] };
    const second = await status([replicaAnswer(1, alone), replicaAnswer(2, alone), null]);
    expect(second.code).toBe(0);
    expect(second.output).toMatch(/^3 .* not a member .* unreachable: connection refused/m);
    expect(second.output).toContain('Health problem: node 3 is in cluster.json, but not a member\n');
  });

  it('shows the actual state of a non-voting node', async () => {
    const recovering = replicaAnswer(1, { lifecycle: 'recovering', leader: 0 });
    expect((await status([recovering, answer(2, 3, 2), null])).output).toMatch(/^1 .* recovering /m);
  });

  it('shows a new node as a learner, and does not advise adding it again', async () => {
    const members = { voters: [1, 2], learners: [3] };
    const reason = 'this node is not a member of the cluster; to add it: raftkv member add 3';
    const { replica } = JSON.parse(replicaAnswer(3, { lifecycle: 'recovering', voters: [1, 2], commitIndex: 1 }));
    const added = answer(3, 3, 2, { ready: false, reason, reasonCode: 'notAdded', replica });
    const { output } = await status([replicaAnswer(1, members), replicaAnswer(2, members), added]);
    expect(output).toMatch(/^3 .* learner /m);
    expect(output).not.toContain('member add');
  });

  it.each([
    [2, true],
    [0, false],
  ])('advises adding a waiting node only if there is a leader (leader: %i)', async (leader, isAdvised) => {
    const reason = 'this node is not a member of a cluster yet; to add it: raftkv member add 3';
    const { replica } = JSON.parse(replicaAnswer(3, { lifecycle: 'uninitialized', voters: [], commitIndex: 0 }));
    const waiting = answer(3, 0, 0, { ready: false, reason, reasonCode: 'notAdded', replica });
    const { output } = await status([...[1, 2].map((id) => replicaAnswer(id, { voters: [1, 2], leader })), waiting]);
    expect(output).toMatch(/^3 .* not a member /m);
    expect(output.includes('raftkv member add 3')).toBe(isAdvised);
  });

  it('does not call a node disconnected that knows no members while it receives a snapshot', async () => {
    const members = { voters: [1, 2], learners: [3] };
    const joining = replicaAnswer(3, { lifecycle: 'recovering', voters: [], commitIndex: 0, peersConnected: [] });
    const { output } = await status([replicaAnswer(1, members), replicaAnswer(2, members), joining]);
    expect(output).toMatch(/^3 .* learner /m);
    expect(output).not.toContain('not connected');
  });

  it('gives no steps of a recovery while a restored node waits for its members', async () => {
    const { replica } = JSON.parse(
      replicaAnswer(1, { lifecycle: 'recovering', leader: 0, voters: [1], learners: [2, 3] }),
    );
    const restored = answer(1, 3, 0, { reasonCode: 'awaitingMembers', replica });
    const { output } = await status([restored, null, null]);
    expect(output).toMatch(/^1 .* starting /m);
    expect(output).not.toContain('lost data');
    expect(output).toContain('Next step: start nodes 2 and 3,');
  });

  it('does not read an unbounded response', async () => {
    expect((await status(['x'.repeat(300_000)])).output).toContain('unreachable: the response is too large');
  });

  it('prints JSON with --json', async () => {
    const { code, output } = await status([answer(1, 3, 2), answer(2, 3, 2), null], { json: true });
    expect(code).toBe(0);
    const body = JSON.parse(output);
    expect(body).toMatchObject({ cluster: 'demo', leader: 2, serves: true, acceptsWrites: true });
    expect(body.healthProblems).toEqual(['node 3 is unreachable: connection refused']);
    expect(body.healthProblemCodes).toEqual(['unreachable']);
    expect(body.nodes[0]).toMatchObject({ id: 1, reachable: true, replica: { term: 3, commitIndex: 41 } });
    expect(body.nodes[2]).toMatchObject({ id: 3, reachable: false, error: 'connection refused' });
  });

  it('reports a null leader if there is none', async () => {
    const { code, output } = await status([null], { json: true });
    expect(code).toBe(1);
    expect(JSON.parse(output)).toMatchObject({ leader: null, serves: false, acceptsWrites: false });
  });

  it('shows the build of each node and the state of an upgrade', async () => {
    const nextLevel = { level: 5, dueInMs: 60_000, obstacle: '' };
    const { replica } = JSON.parse(replicaAnswer(2, { level: 4, nextLevel }));
    const bodies = [answer(1, 3, 2), answer(2, 3, 2, { build: '1.0.1 (0a1b)', replica }), answer(3, 3, 2)];
    const { code, output } = await status(bodies, { strict: true });
    expect(code).toBe(0);
    expect(output).toMatch(/^1 .* 1\.0\.0 {9}ready\n2 .* 1\.0\.1 \(0a1b\) {2}ready$/m);
    expect(output).toMatch(/^Upgrade: the cluster level will be raised from 4 to 5 in 1 min, /m);
    const json = JSON.parse((await status(bodies, { json: true })).output);
    expect(json).toMatchObject({ upgrade: expect.stringContaining('from 4 to 5'), healthProblems: [] });
    expect(json.nodes[1]).toMatchObject({ build: '1.0.1 (0a1b)', replica: { level: 4, nextLevel } });
  });

  it('reports a node with a different cluster id, and prefers the cluster with a leader regardless of term', async () => {
    const other = 'f'.repeat(32);
    const { replica } = JSON.parse(answer(3, 9, 0)) as { replica: object };
    const apart = answer(3, 9, 0, { replica: { ...replica, clusterId: other } });
    const { code, output } = await status([answer(1, 3, 2), answer(2, 3, 2), apart]);
    expect(code).toBe(0);
    expect(output).toContain(`Cluster id: ${CLUSTER_ID}.`);
    expect(output).toMatch(new RegExp(`node 3 belongs to a different cluster \\(cluster id ${other}\\)`));
  });

  it('fails while writes are rejected, even with a leader', async () => {
    const full = { refusesWrites: true, healthProblem: 'writes are refused' };
    const bodies = [1, 2, 3].map((id) => replicaAnswer(id, full));
    const { code, output } = await status(bodies);
    expect(code).toBe(1);
    expect(output).toContain(
      'Cluster demo: node 2 leads, but writes are rejected.\nHealth problem: writes are refused\n',
    );
    expect(JSON.parse((await status(bodies, { json: true })).output)).toMatchObject({
      serves: true,
      acceptsWrites: false,
    });
  });
});

describe('raftkv status --strict', () => {
  const healthy = [answer(1, 3, 2), answer(2, 3, 2), answer(3, 3, 2)];
  const inDays = (days: number) => Date.now() + (days + 0.01) * 24 * 3600 * 1000;

  it('succeeds if nothing is wrong', async () => {
    const { code, output } = await status(healthy, { strict: true });
    expect(output).not.toContain('Health problem');
    expect(code).toBe(0);
  });

  it.each<[problem: string, node3: string | null]>([
    ['node 3 is unreachable: connection refused', null],
    ['node 3 is not ready: catching up', answer(3, 3, 2, { ready: false, reason: 'catching up' })],
    ['the disk of node 3 is full', replicaAnswer(3, { healthProblem: 'the disk of node 3 is full' })],
    ['the clock of node 1 is 2.0 s ahead', replicaAnswer(3, { warnings: ['the clock of node 1 is 2.0 s ahead'] })],
    ['node 3 cannot vote until it has received all data', replicaAnswer(3, { lifecycle: 'recovering' })],
    ['node 3 is 5 log entries behind', replicaAnswer(3, { appliedIndex: 36 })],
    ['nodes 1 and 3 are not connected to each other', replicaAnswer(3, { peersMissing: [{ id: 1, problem: '' }] })],
    [
      'nodes 1 and 3 are not connected to each other: refused by a peer (version)',
      replicaAnswer(3, {
        peersConnected: [2],
        peersMissing: [{ id: 1, refused: true, problem: 'refused by a peer (version)' }],
      }),
    ],
    [
      // With the other two as the only voters, none of them can be restarted.
      'membership change in progress: node 3 receives all data, then it votes',
      replicaAnswer(3, { term: 4, memberChange: 'node 3 receives all data, then it votes' }),
    ],
    ['the store is 95% full; a full store rejects writes', replicaAnswer(3, { term: 4, storeBytes: 1023e6 })],
    [
      'the certificate of node 3 expires in 13.0 days, or its CA does',
      answer(3, 3, 2, { certificateExpiryMs: inDays(13) }),
    ],
    ['the certificate of node 3 has expired, or its CA has', answer(3, 3, 2, { certificateExpiryMs: inDays(-1) })],
  ])('fails because %s, although the cluster is serving', async (problem, node3) => {
    const bodies = [...healthy.slice(0, 2), node3];
    const { code, output } = await status(bodies, { strict: true });
    expect(output).toContain(`Health problem: ${problem}\n`);
    expect(code).toBe(1);
    expect((await status(bodies)).code).toBe(0);
  });

  it('only warns about a slow node, which may be distant on purpose', async () => {
    const slowness = 'node 3 is slow: it reaches a majority in 100 ms, and node 1 in 1 ms';
    const { code, output } = await status([...healthy.slice(0, 2), replicaAnswer(3, { slowness })], { strict: true });
    expect(output).toContain(`Warning: ${slowness}.\n`);
    expect(code).toBe(0);
  });

  it('only warns about too little memory, because the store may never fill up', async () => {
    const small = answer(3, 3, 2, { memoryWarning: 'a full store needs more memory' });
    const { code, output } = await status([...healthy.slice(0, 2), small], { strict: true });
    expect(output.match(/^Warning: .*/gm)).toEqual(['Warning: on node 3, a full store needs more memory.']);
    expect(code).toBe(0);
  });

  it('tolerates a node that quickly catches up to the commit index', async () => {
    const behind = replicaAnswer(3, { appliedIndex: 36 });
    const bodies = [...healthy.slice(0, 2), [behind, behind, replicaAnswer(3, {})]];
    expect((await status(bodies, { strict: true })).code).toBe(0);
  });

  it('tolerates a certificate that is not about to expire', async () => {
    const bodies = [...healthy.slice(0, 2), answer(3, 3, 2, { certificateExpiryMs: inDays(15) })];
    expect((await status(bodies, { strict: true })).code).toBe(0);
  });
});

describe('raftkv status --wait', () => {
  const others = [answer(2, 3, 2), answer(3, 3, 2)];

  async function expectTimeout(body: string | null, obstacle: string, strict = false): Promise<void> {
    const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    expect((await status([body, ...others], { wait: 0, strict })).code).toBe(1);
    expect(stderr.mock.calls.join()).toContain(obstacle);
  }

  it('waits for a starting node, and prints only the final state', async () => {
    const { code, output } = await status([[answer(1, 3, 0), answer(1, 3, 2)], ...others], { wait: 60, json: true });
    expect([code, JSON.parse(output).healthProblems]).toEqual([0, []]);
  });

  it.each([
    ['is unreachable', null],
    ['is not ready', answer(1, 3, 0)],
    ['cannot vote', replicaAnswer(1, { lifecycle: 'recovering' })],
    ['not connected', replicaAnswer(1, { peersMissing: [{ id: 3, problem: '' }] })],
    ['different cluster', replicaAnswer(1, { clusterId: 'f'.repeat(32) })],
    ['membership change', replicaAnswer(1, { memberChange: 'adding node 4' })],
    [
      'disk is full',
      replicaAnswer(1, { healthProblem: 'its disk is full; the store is full', replicaProblem: 'its disk is full' }),
    ],
    ['has expired', answer(1, 3, 2, { certificateExpiryMs: 1 })],
  ])('fails although a majority is serving: %s', (obstacle, body) => expectTimeout(body, obstacle));

  it('fails while a node is behind', { tags: 'long' }, () =>
    expectTimeout(replicaAnswer(1, { appliedIndex: 1 }), '40 log entries behind'),
  );

  it('allows restarting with a full store, except with --strict', async () => {
    const full = replicaAnswer(1, { healthProblem: 'the store is full', full: ['store'] });
    expect((await status([full, ...others], { wait: 0 })).code).toBe(0);
    await expectTimeout(full, 'full', true);
  });
});

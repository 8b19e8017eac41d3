import { get, type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { Clock } from '../../../src/base/clock.ts';
import { RaftkvError } from '../../../src/base/errors.ts';
import { type Logger, silentLogger } from '../../../src/base/logger.ts';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import { ConfigurationTracker } from '../../../src/raft/state/configuration-tracker.ts';
import type { MemberChange, NodeAddress } from '../../../src/raft/state/types.ts';
import { NotLeaderError, RejectedError } from '../../../src/replica/admin/leader-requests.ts';
import type { BackupOptions, MembersView, ReplicaStatus } from '../../../src/replica/replica.ts';
import {
  type AdminPort,
  type AdminPortOptions,
  type AdminReplica,
  openAdminPort,
} from '../../../src/server/admin/admin-port.ts';
import { recoveryReadiness } from '../../../src/server/admin/readiness.ts';
import { adminPortOptions, createMetricsReading } from '../../support/admin-port.ts';
import { createSignal } from '../../support/manual-clock.ts';

const replicaStatus: ReplicaStatus = {
  nodeId: 2,
  role: 'follower',
  term: 7,
  leader: 3,
  commitIndex: 41,
  appliedIndex: 40,
  lastLogIndex: 42,
  logBytes: 4096,
  items: 1,
  storeBytes: 100,
  totalItems: 5,
  clientSessions: 0,
  level: 4,
  nextLevel: null,
  clusterTimeMs: 1_700_000_000_000,
  pendingWrites: 0,
  pendingReads: 0,
  peersConnected: [1, 3],
  peersMissing: [],
  slowness: '',
  clusterId: '0123456789abcdef'.repeat(2),
  lifecycle: 'normal',
  voters: [1, 2, 3],
  learners: [],
  memberChange: '',
  catchingUp: '',
  snapshotIndex: 30,
  snapshotBytes: 2048,
  snapshotting: false,
  firstLogIndex: 21,
  refusesWrites: false,
  healthProblem: '',
  healthProblemCode: '',
  warningCodes: [],
  warnings: [],
};
const clock: Clock = { wallMs: () => 0, monotonicMs: () => 0, after: () => () => {}, endOfIteration() {} };

/** Shorter than the port's request timeout, which would close an incomplete request anyway. */
const HALF_REQUEST_MS_MAX = 4_500;
const opened: AdminPort[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((port) => port.close()));
});

async function open(changes: Partial<AdminPortOptions> = {}): Promise<AdminPort> {
  const port = await openAdminPort({
    ...adminPortOptions(),
    clock,
    read: () => createMetricsReading({ status: { ...replicaStatus, replicaProblem: '' }, uptimeSeconds: 12 }),
    ...changes,
  });
  opened.push(port);
  return port;
}

interface HttpResponse {
  readonly status: number;
  readonly headers: NodeJS.Dict<string | string[]>;
  readonly body: string;
}

function sendRequest(
  { port }: AdminPort,
  path: string,
  method = 'GET',
  headers: OutgoingHttpHeaders = {},
  content = '',
): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path, method, headers, agent: false }, async (response) => {
      resolve({ status: response.statusCode ?? 0, headers: response.headers, body: await text(response) });
    })
      .on('error', reject)
      .end(content);
  });
}

/** Sends `bytes` on a raw connection and returns everything received until the server closes it. */
async function sendRaw({ port }: AdminPort, bytes: string): Promise<string> {
  const socket = connect(port, '127.0.0.1');
  socket.write(bytes);
  return text(socket);
}

describe('the admin port', () => {
  it('is live before the replica exists', async () => {
    const port = await open({ read: () => createMetricsReading({}), readiness: recoveryReadiness(() => 0) });
    expect(await sendRequest(port, '/livez')).toMatchObject({ status: 200, body: '{"live":true}\n' });
  });

  it('is ready when the node can serve', async () => {
    expect(await sendRequest(await open(), '/readyz')).toMatchObject({ status: 200, body: '{"ready":true}\n' });
  });

  it('reports readiness from local state to a client that half-closes after its request', async () => {
    const hanging = { current: () => ({ ready: true, reason: '' }), confirm: () => new Promise<never>(() => {}) };
    const { port } = await open({ readiness: hanging });
    const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
    socket.end('GET /readyz HTTP/1.1\r\nhost: localhost\r\n\r\n');
    expect(await text(socket)).toMatch(/^HTTP\/1.1 200 .*"ready":true/s);
  });

  it('responds with 503 and the reason when it is not ready', async () => {
    const response = await sendRequest(await open({ readiness: recoveryReadiness(() => 0) }), '/readyz');
    expect(response.status).toBe(503);
    expect(JSON.parse(response.body)).toEqual({
      ready: false,
      reason: 'recovering the log: it has read 0.0 MB',
      reasonCode: 'loadingLog',
    });
  });

  it('returns the status of the node and its replica', async () => {
    const response = await sendRequest(await open(), '/status?pretty');
    expect(response.headers['content-type']).toBe('application/json; charset=utf-8');
    expect(JSON.parse(response.body)).toEqual({
      ...adminPortOptions().identity,
      uptimeSeconds: 12,
      certificateExpiryMs: null,
      ready: true,
      reason: '',
      access: { users: null, passwords: null, permissions: null },
      reasonCode: '',
      replica: { ...replicaStatus, replicaProblem: '' },
    });
  });

  it('returns a status without a replica during recovery', async () => {
    const read = () => createMetricsReading({ ready: false, reason: 'recovering the log' });
    const response = await sendRequest(await open({ read }), '/status');
    expect(JSON.parse(response.body)).toMatchObject({ replica: null, ready: false, reason: 'recovering the log' });
  });

  it('serves /metrics in the Prometheus text format', async () => {
    const response = await sendRequest(await open(), '/metrics');
    expect(response).toMatchObject({ status: 200, body: expect.stringContaining('\nraftkv_ready 1\n') });
    expect(response.headers['content-type']).toBe('text/plain; version=0.0.4; charset=utf-8');
  });

  it('responds to HEAD with the content length and no body', async () => {
    const response = await sendRequest(await open(), '/livez', 'HEAD');
    expect(response).toMatchObject({ status: 200, body: '' });
    expect(response.headers['content-length']).toBe('14');
  });

  it.each(['POST', 'PUT', 'DELETE', 'OPTIONS'])('rejects %s with 405', async (method) => {
    const response = await sendRequest(await open(), '/status', method);
    expect(response.status).toBe(405);
    expect(response.headers['allow']).toBe('GET, HEAD');
  });

  it('serves the live page and forbids framing it', async () => {
    const port = await open({ page: async () => Buffer.from('<p>') });
    const [page, head] = [await sendRequest(port, '/'), await sendRequest(port, '/', 'HEAD')];
    expect([page.status, page.body, head.body]).toEqual([200, '<p>', '']);
    expect(page.headers).toMatchObject({
      'content-type': 'text/html; charset=utf-8',
      'content-length': '3',
      'content-security-policy': "frame-ancestors 'none'",
    });
  });

  it('serves the lessons', async () => {
    const port = await open({ page: async (name) => Buffer.from(name) });
    expect((await sendRequest(port, '/learn')).body).toBe('learn');
  });

  it('reports an error if the live page cannot be read', async () => {
    const page = () => Promise.reject(new Error('no such file'));
    const response = await sendRequest(await open({ page }), '/');
    expect([response.status, JSON.parse(response.body).error]).toEqual([503, 'no such file']);
  });

  it('responds to an unknown path with 404 and the list of valid paths', async () => {
    const response = await sendRequest(await open(), '/metric');
    expect(response.status).toBe(404);
    expect(JSON.parse(response.body)).toEqual({
      error: 'unknown path /metric',
      paths: [
        '/',
        '/learn',
        '/livez',
        '/readyz',
        '/status',
        '/events',
        '/metrics',
        '/slowlog',
        '/clients',
        '/members',
        '/check',
        '/upgrade',
        '/snapshot',
        '/snapshot/stored',
        '/log',
      ],
    });
  });

  it('rejects input that is not HTTP, and keeps serving', async () => {
    const port = await open();
    expect(await sendRaw(port, 'set a 0 0 1\r\nx\r\n\r\n')).toMatch(/^HTTP\/1\.1 400 /);
    expect((await sendRequest(port, '/livez')).status).toBe(200);
  });

  it.each([
    [
      'a request line that is too long',
      `GET /${'a'.repeat(1_000_000)} HTTP/1.1\r\n\r\n`,
      431,
      'longer than 8192 bytes',
    ],
    ['input that is not HTTP', 'set a 0 0 1\r\nx\r\n\r\n', 400, 'invalid HTTP request'],
    ['TLS on a plain HTTP port', '\u0016\u0003\u0001\u0002\u0000', 400, 'Use HTTPS if `tls` is configured'],
  ])('explains why it rejects %s', async (_, bytes, status, reason) => {
    const response = await sendRaw(await open(), bytes);
    expect(response).toMatch(new RegExp(`^HTTP/1\\.1 ${status} [A-Z]`));
    expect(response).toContain(reason);
  });

  it('rejects headers that exceed the limit', async () => {
    const port = await open();
    expect(await sendRaw(port, `GET /livez HTTP/1.1\r\nhost: x\r\na: ${'b'.repeat(9_000)}\r\n\r\n`)).toMatch(
      /^HTTP\/1\.1 4/,
    );
  });

  it('closes immediately, even with a connection in the middle of a request', {
    timeout: HALF_REQUEST_MS_MAX,
  }, async () => {
    const port = await open();
    const slow = connect(port.port, '127.0.0.1');
    slow.write('GET /livez HTTP/1.1\r\nhost: x\r\n\r\nGET /li');
    await new Promise((resolve) => slow.once('data', resolve));
    const ended = new Promise((resolve) => slow.once('close', resolve));
    await port.close();
    await ended;
    opened.splice(0);
  });

  it('rejects with PORT_UNAVAILABLE if the port is in use', async () => {
    const otherServer = createServer();
    await new Promise<void>((resolve) => otherServer.listen(0, '127.0.0.1', resolve));
    const address = otherServer.address();
    const port = typeof address === 'object' && address ? address.port : 0;
    await expect(open({ port })).rejects.toMatchObject({
      code: 'PORT_UNAVAILABLE',
      message: expect.stringContaining(`:${port}`),
    });
    await new Promise((resolve) => otherServer.close(resolve));
  });
});

const view: MembersView = {
  leader: 3,
  term: 7,
  lastIndex: 42,
  configuration: {
    clusterId: '',
    voters: [2, 3],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    details: [],
    removed: [],
  },
  changing: false,
  members: [],
};
const CHECK_OUTCOME = { index: 9, digest: '0123456789abcdef', nodes: [{ id: 1, digest: null, differs: false }] };
const address = { host: '10.0.0.4', clientPort: 1, peerPort: 2, adminPort: 3 };
const JSON_BODY = { 'content-type': 'application/json' };

/** Returns a configuration tracker in which node 3 has the given address. */
function configurationsOf(address: NodeAddress | null): ConfigurationTracker {
  const details = [{ id: 3, address, directoryId: 0, joins: false, replaces: 0 }];
  return new ConfigurationTracker([{ index: 0, configuration: createVoterConfiguration([3], details) }], 0, 0);
}

function fakeReplica(changes: Partial<AdminReplica> = {}): AdminReplica {
  return {
    members: () => view,
    changeMembers: async () => {},
    check: async () => CHECK_OUTCOME,
    backup: () => Promise.reject(new Error('unexpected')),
    raiseLevel: () => Promise.reject(new Error('unexpected')),
    status: () => replicaStatus,
    logExport: { bounds: () => expect.unreachable(), read: () => expect.unreachable(), storedSnapshot: () => null },
    ...changes,
  };
}

describe('the host in a membership change', () => {
  it.each(['0.0.0.0', '::', '0', '0:0:0:0:0:0:0:0', '::0', '00.0.0.0'])(
    'must not be the wildcard address %s',
    async (host) => {
      const port = await open({ getReplica: fakeReplica });
      for (const op of ['add', 'update']) {
        const body = JSON.stringify({ op, id: 4, address: { ...address, host } });
        const response = await sendRequest(port, '/members', 'POST', JSON_BODY, body);
        expect([response.status, response.body]).toEqual([
          400,
          expect.stringContaining('must not be a wildcard address'),
        ]);
      }
    },
  );

  it.each(['::1', '10.0.0.0', 'node-0', '0a.example', 'fe80::1'])('may be %s', async (host) => {
    const body = JSON.stringify({ op: 'update', id: 4, address: { ...address, host } });
    expect(
      (await sendRequest(await open({ getReplica: fakeReplica }), '/members', 'POST', JSON_BODY, body)).status,
    ).toBe(200);
  });
});

describe('/check', () => {
  it('makes the leader compare the state of the replicas', async () => {
    const response = await sendRequest(await open({ getReplica: fakeReplica }), '/check', 'POST');
    expect([response.status, JSON.parse(response.body)]).toEqual([
      200,
      { cluster: 'demo', nodeId: 2, ...CHECK_OUTCOME },
    ]);
  });

  it('redirects to the leader from other nodes', async () => {
    const error = new NotLeaderError({ id: 2, leader: 3, configurations: configurationsOf(address) });
    const port = await open({ getReplica: () => fakeReplica({ check: () => Promise.reject(error) }) });
    const response = await sendRequest(port, '/check', 'POST');
    expect([response.status, response.headers['location']]).toEqual([307, 'http://10.0.0.4:3/check']);
    expect(JSON.parse(response.body)).toMatchObject({ code: 'NOT_LEADER', leader: { id: 3 } });
  });

  it('responds with 503 while too many checks are running', async () => {
    const error = new RejectedError('CHECK_REFUSED', 'BUSY', 'too many checks are running', 'Wait for one of them.');
    const response = await sendRequest(
      await open({ getReplica: () => fakeReplica({ check: () => Promise.reject(error) }) }),
      '/check',
      'POST',
    );
    expect([response.status, JSON.parse(response.body).code]).toEqual([503, 'CHECK_REFUSED']);
  });

  it('cannot be triggered by GET or by a web page', async () => {
    const port = await open({ getReplica: fakeReplica });
    expect((await sendRequest(port, '/check')).status).toBe(405);
    expect((await sendRequest(port, '/check', 'POST', { origin: 'http://evil.example' })).status).toBe(403);
  });
});

describe('/upgrade', () => {
  /** Opens the admin port of a leader at cluster level 4. An upgrade sets the level to the result of `raise`. */
  const leaderWith = (raise: () => number | Promise<never>) => {
    let level = 4;
    const raiseLevel = async () => {
      level = await raise();
    };
    return open({ getReplica: () => fakeReplica({ raiseLevel, status: () => ({ ...replicaStatus, level }) }) });
  };

  it.each([
    ['/upgrade?dryRun=true', '', 400],
    ['/upgrade', '{"dryRun": true}', 400],
    ['/upgrade', '{ }', 200],
  ])('answers POST %s with the body %j with %i, and raises the level only then', async (path, body, status) => {
    const raise = vi.fn(() => 6);
    expect((await sendRequest(await leaderWith(raise), path, 'POST', {}, body)).status).toBe(status);
    expect(raise).toHaveBeenCalledTimes(status === 200 ? 1 : 0);
  });

  it.each([
    ['raises the cluster level and reports the previous level', 6],
    ['succeeds if the cluster level is already up to date', 4],
  ])('%s', async (_what, level) => {
    const response = await sendRequest(await leaderWith(() => level), '/upgrade', 'POST');
    expect(response.status).toBe(200);
    expect(JSON.parse(response.body)).toEqual({ cluster: 'demo', nodeId: 2, previousLevel: 4, level });
  });

  it('is rejected with the reason if a member blocks the upgrade', async () => {
    const refusal = new RaftkvError('UPGRADE_REFUSED', 'node 3 runs an older program', 'Upgrade it.');
    const response = await sendRequest(await leaderWith(() => Promise.reject(refusal)), '/upgrade', 'POST');
    expect(response.status).toBe(409);
    expect(JSON.parse(response.body)).toEqual({
      error: 'node 3 runs an older program',
      code: 'UPGRADE_REFUSED',
      remedy: 'Upgrade it.',
    });
  });

  it('redirects to the leader from other nodes', async () => {
    const error = new NotLeaderError({ id: 2, leader: 3, configurations: configurationsOf(address) });
    const response = await sendRequest(await leaderWith(() => Promise.reject(error)), '/upgrade', 'POST');
    expect([response.status, response.headers['location']]).toEqual([307, 'http://10.0.0.4:3/upgrade']);
  });

  it('cannot be triggered by GET or by a web page', async () => {
    const port = await open({ getReplica: fakeReplica });
    expect((await sendRequest(port, '/upgrade')).status).toBe(405);
    expect((await sendRequest(port, '/upgrade', 'POST', { origin: 'http://evil.example' })).status).toBe(403);
  });
});

describe('/members', () => {
  const post = (port: AdminPort, change: unknown, headers: OutgoingHttpHeaders = JSON_BODY) =>
    sendRequest(port, '/members', 'POST', headers, typeof change === 'string' ? change : JSON.stringify(change));
  const refused = () =>
    Promise.reject(new RaftkvError('MEMBER_CHANGE_REFUSED', 'node 4 is a member already', 'Remove it first.'));

  it('returns the members and the id of the responding node on the leader', async () => {
    const response = await sendRequest(await open({ getReplica: () => fakeReplica() }), '/members');
    expect([response.status, JSON.parse(response.body)]).toEqual([200, { cluster: 'demo', nodeId: 2, ...view }]);
  });

  it('responds with 503 while there is no replica', async () => {
    const starting = await open();
    for (const path of ['/members', '/snapshot']) expect((await sendRequest(starting, path)).status).toBe(503);
    expect((await post(starting, { op: 'remove', id: 1 })).status).toBe(503);
  });

  /** A fake replica that is not the leader. */
  const followerReplica = (leader: number, address: NodeAddress | null = null, status = replicaStatus) => {
    const error = new NotLeaderError({ id: 2, leader, configurations: configurationsOf(address) });
    return fakeReplica({
      members() {
        throw error;
      },
      changeMembers: () => Promise.reject(error),
      status: () => status,
    });
  };
  const getAndPostMembers = async (port: AdminPort) => [
    await sendRequest(port, '/members'),
    await post(port, { op: 'remove', id: 1 }),
  ];

  it('redirects to the leader, with its id and admin address', async () => {
    const port = await open({ getReplica: () => followerReplica(3, address) });
    for (const response of await getAndPostMembers(port)) {
      expect([response.status, response.headers['location']]).toEqual([307, 'http://10.0.0.4:3/members']);
      expect(JSON.parse(response.body)).toEqual({
        error: 'node 2 is not the leader; node 3 is',
        code: 'NOT_LEADER',
        remedy: 'Ask node 3.',
        cluster: 'demo',
        nodeId: 2,
        leader: { id: 3, address: { host: '10.0.0.4', adminPort: 3 } },
      });
    }
    expect(await sendRequest(port, '/members', 'HEAD')).toMatchObject({ status: 307, body: '' });
  });

  it('redirects to the address that its configuration file lists, if it lists the leader', async () => {
    const listedNodes = [{ id: 3, host: '::1', adminPort: 4 }];
    for (const response of await getAndPostMembers(
      await open({ listedNodes, getReplica: () => followerReplica(3, address) }),
    )) {
      expect([response.status, response.headers['location']]).toEqual([307, 'http://[::1]:4/members']);
      // The configuration file may be out of date, so the CLI tries both addresses.
      const loggedAddress = { host: '10.0.0.4', adminPort: 3 };
      expect(JSON.parse(response.body).leader).toEqual({
        id: 3,
        address: { host: '::1', adminPort: 4 },
        loggedAddress,
      });
    }
  });

  it('responds with 503 if the leader or its address is unknown', async () => {
    for (const leader of [3, 0]) {
      for (const response of await getAndPostMembers(await open({ getReplica: () => followerReplica(leader) }))) {
        expect([response.status, response.headers['location']]).toEqual([503, undefined]);
        expect(JSON.parse(response.body)).toMatchObject({
          code: 'NOT_LEADER',
          leader: leader === 0 ? null : { id: 3, address: null },
        });
      }
    }
  });

  it('explains why there is no leader, if the reason is known', async () => {
    const status = { ...replicaStatus, leader: 0, healthProblem: 'nodes 1 and 2 lost data' };
    for (const response of await getAndPostMembers(
      await open({ getReplica: () => followerReplica(0, null, status) }),
    )) {
      expect([response.status, JSON.parse(response.body).error]).toEqual([
        503,
        'no leader is known: nodes 1 and 2 lost data',
      ]);
    }
  });

  it.each([
    [503, 'LEADER_NOT_READY'],
    [503, 'NOT_LEADER'],
    [503, 'TIMEOUT'],
    [503, 'BUSY'],
    [503, 'STOPPING'],
    [409, 'CHANGE_RUNNING'],
    [409, 'WOULD_LOSE_QUORUM'],
  ] as const)('responds with %d to the rejection %s, regardless of its message', async (status, refusal) => {
    const error = new RejectedError('MEMBER_CHANGE_REFUSED', refusal, 'node (BUSY) says no', 'Try again.');
    const port = await open({ getReplica: () => fakeReplica({ changeMembers: () => Promise.reject(error) }) });
    expect((await post(port, { op: 'remove', id: 1 })).status).toBe(status);
  });

  it.each<[sent: object, taken: MemberChange]>([
    [
      { op: 'add', id: 4, address },
      { op: 'add', id: 4, address, joins: true, replaces: 0 },
    ],
    [
      { op: 'add', id: 4, address, joins: false, replaces: 1 },
      { op: 'add', id: 4, address, joins: false, replaces: 1 },
    ],
    [
      { op: 'remove', id: 3 },
      { op: 'remove', id: 3 },
    ],
    [
      { op: 'promote', id: 3 },
      { op: 'promote', id: 3 },
    ],
  ])('accepts the change %j', async (sent, parsed) => {
    const changes: MemberChange[] = [];
    const port = await open({
      getReplica: () => fakeReplica({ changeMembers: async (change) => void changes.push(change) }),
    });
    const response = await post(port, sent, { 'content-type': 'application/json; charset=utf-8' });
    expect([response.status, JSON.parse(response.body)]).toEqual([
      200,
      { cluster: 'demo', nodeId: 2, committed: true },
    ]);
    expect(changes).toEqual([parsed]);
  });

  it('reports every validation error in a change', async () => {
    const sent = { op: 'add', id: 0, address: { ...address, host: '0.0.0.0', clientPort: 'x' }, force: true };
    const { error } = JSON.parse((await post(await open({ getReplica: () => fakeReplica({}) }), sent)).body);
    expect(error).toBe(
      'the body is not a valid member change: id: must be an integer from 1 to 65535; address.host: must not be a wildcard address, ' +
        'because other nodes cannot connect to it; address.clientPort: must be an integer from 1 to 65535; the change: has an unknown field',
    );
  });

  it('responds to a rejected change with 409, the reason and a remedy', async () => {
    const response = await post(await open({ getReplica: () => fakeReplica({ changeMembers: refused }) }), {
      op: 'remove',
      id: 3,
    });
    expect([response.status, JSON.parse(response.body)]).toEqual([
      409,
      { error: 'node 4 is a member already', code: 'MEMBER_CHANGE_REFUSED', remedy: 'Remove it first.' },
    ]);
  });

  it.each<[what: string, status: number, body: unknown, headers: OutgoingHttpHeaders]>([
    ['a form submission', 415, { op: 'remove', id: 3 }, { 'content-type': 'text/plain' }],
    ['a body without a content type', 415, { op: 'remove', id: 3 }, {}],
    ['a request from a web page', 403, { op: 'remove', id: 3 }, { ...JSON_BODY, origin: 'http://evil.test' }],
    ['invalid JSON', 400, '{', JSON_BODY],
    ['an unknown change', 400, { op: 'rename', id: 3 }, JSON_BODY],
    ['an id out of range', 400, { op: 'remove', id: 0 }, JSON_BODY],
    ['a node without an address', 400, { op: 'add', id: 4 }, JSON_BODY],
    ['a host with a line break', 400, { op: 'add', id: 4, address: { ...address, host: 'a\nb' } }, JSON_BODY],
    ['an incomplete IP address', 400, { op: 'add', id: 4, address: { ...address, host: '10.0.0' } }, JSON_BODY],
    ['a duplicate port', 400, { op: 'add', id: 4, address: { ...address, peerPort: 1 } }, JSON_BODY],
    ['an oversized body', 413, 'x'.repeat(5000), JSON_BODY],
  ])('rejects %s with %i and changes nothing', async (_what, status, body, headers) => {
    let changes = 0;
    const port = await open({ getReplica: () => fakeReplica({ changeMembers: async () => void changes++ }) });
    const response = await post(port, body, headers);
    expect([response.status, response.headers['connection'] ?? 'close', changes]).toEqual([status, 'close', 0]);
  });
});

describe('/snapshot', () => {
  const INFO = {
    index: 41,
    term: 7,
    configuration: Buffer.alloc(0),
    logDigest: 0,
    path: '/nowhere',
    byteLength: 3_000_000,
  };
  const content = Buffer.alloc(INFO.byteLength, 'raftkv');

  function backups() {
    const log = { requested: 0, released: 0, read: 0, chunkBytesMax: 0, onReleased: () => {} };
    const backup = async () => {
      log.requested++;
      return {
        info: INFO,
        async read(offset: number, length: number) {
          log.read += length;
          log.chunkBytesMax = Math.max(log.chunkBytesMax, length);
          return content.subarray(offset, offset + length);
        },
        release() {
          log.released++;
          log.onReleased();
        },
      };
    };
    /** A backup far larger than the socket buffers. */
    const large = async () => ({
      ...(await backup()),
      info: { ...INFO, byteLength: 1_000_000_000 },
      async read(_offset: number, length: number) {
        log.read += length;
        return content.subarray(0, length);
      },
    });
    return { log, backup, large };
  }
  function warnings() {
    const texts: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (_fields, text) => texts.push(text) };
    return { texts, logger };
  }
  const startDownload = ({ port }: AdminPort) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      get({ host: '127.0.0.1', port, path: '/snapshot', agent: false }, resolve).on('error', reject);
    });

  it('sends the whole file in chunks with its length, then releases the backup', async () => {
    const { log, backup } = backups();
    const response = await sendRequest(await open({ getReplica: () => fakeReplica({ backup }) }), '/snapshot');
    expect(response.headers).toMatchObject({
      'content-length': '3000000',
      'x-raftkv-index': '41',
      'x-raftkv-term': '7',
    });
    expect(Buffer.from(response.body).equals(content)).toBe(true);
    // The client can have the last byte before the node learns that its write is complete.
    await expect
      .poll(() => log)
      .toMatchObject({ requested: 1, released: 1, read: 3_000_000, chunkBytesMax: 64 * 1024 });
  });

  it('starts pipelined requests in order, so that abandoned ones hold no watcher or backup', async () => {
    const { log, backup } = backups();
    const watchers = { added: 0, removed: 0 };
    const watch = () => {
      watchers.added++;
      return () => watchers.removed++;
    };
    const { port } = await open({ feed: { watch }, getReplica: () => fakeReplica({ backup }) });
    const socket = connect(port, '127.0.0.1');
    const paths = ['/status', '/snapshot', '/events', '/events', '/snapshot'];
    socket.write(paths.map((path) => `GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`).join(''));
    let received = '';
    // Leaving the loop closes the connection.
    for await (const chunk of socket) {
      received += chunk;
      if (received.includes('retry: ')) break;
    }
    expect(received.match(/HTTP\/1.1 \d+/g)).toEqual(Array(3).fill('HTTP/1.1 200'));
    await vi.waitFor(() => expect(watchers.removed).toBe(1), { timeout: 30_000 });
    expect([watchers.added, log.requested, log.released]).toEqual([1, 1, 1]);
  });

  it('applies backpressure, and releases the backup when the client disconnects', async () => {
    const { log, large } = backups();
    const lines = warnings();
    const response = await startDownload(
      await open({ logger: lines.logger, getReplica: () => fakeReplica({ backup: large }) }),
    );
    const released = new Promise<void>((resolve) => {
      log.onReleased = resolve;
    });
    response.destroy();
    await released;
    expect(log.read).toBeLessThan(50_000_000);
    await vi.waitFor(
      () => expect(lines.texts).toEqual([expect.stringMatching(/was interrupted: the connection/)]),
      60_000,
    );
  });

  it('disconnects a client that stops reading', async () => {
    const { log, large } = backups();
    const released = new Promise<void>((resolve) => {
      log.onReleased = resolve;
    });
    // Timers fire immediately, so the first wait for the client times out.
    const manual: Clock = {
      ...clock,
      after(_delayMs, callback) {
        setImmediate(callback);
        return () => {};
      },
    };
    const lines = warnings();
    const options = { clock: manual, logger: lines.logger, getReplica: () => fakeReplica({ backup: large }) };
    const response = await startDownload(await open(options));
    response.on('error', () => {});
    await released;
    response.destroy();
    await vi.waitFor(
      () => expect(lines.texts).toEqual([expect.stringMatching(/the client read nothing for 60 s/)]),
      60_000,
    );
  });

  it('has no overall timeout for a slow client', async () => {
    const { log, backup } = backups();
    // An overall timeout would be longer than the 60 s stall timeout, so fire any such timer immediately.
    const expiringClock: Clock = {
      ...clock,
      after(delayMs, callback) {
        if (delayMs > 60_000) setImmediate(callback);
        return () => {};
      },
    };
    const response = await sendRequest(
      await open({ clock: expiringClock, getReplica: () => fakeReplica({ backup }) }),
      '/snapshot',
    );
    expect(response.body.length).toBe(INFO.byteLength);
    await expect.poll(() => log.released).toBe(1);
  });

  it('keeps taking a snapshot as long as any request is waiting for one', async () => {
    const { backup } = backups();
    const started: { isWanted: () => boolean; finish: () => void }[] = [];
    const changed = createSignal();
    const slow = async ({ isWanted = () => true }: BackupOptions = {}) => {
      await new Promise<void>((finish) => {
        started.push({ isWanted, finish });
        changed.changed();
      });
      return backup();
    };
    const port = await open({ getReplica: () => fakeReplica({ backup: slow }) });
    const callers = [1, 2].map(() =>
      get({ host: '127.0.0.1', port: port.port, path: '/snapshot', agent: false }).on('error', () => {}),
    );
    const another = sendRequest(port, '/snapshot');
    await changed.until(() => started.length === 3);
    for (const caller of callers) caller.destroy();
    for (let i = 0; i < 5; i++) await sendRequest(port, '/livez');
    expect(started[0]?.isWanted()).toBe(true);
    for (const { finish } of started) finish();
    expect((await another).body).toHaveLength(INFO.byteLength);
    expect(started[0]?.isWanted()).toBe(false);
  });

  it.each([
    ['stale=false', [false]],
    ['stale=true', [true]],
    ['stale=no', []],
    ['stale=true?x', []],
    ['at=1h', []],
  ])('with ?%s, requests these stale backups: %j', async (query, expected) => {
    const backup = vi.fn((_: BackupOptions) => Promise.reject(new RaftkvError('NOT_DONE', 'no backup')));
    const port = await open({ getReplica: () => fakeReplica({ backup }) });
    expect((await sendRequest(port, `/snapshot?${query}`)).status).toBe(expected.length === 0 ? 400 : 503);
    expect(backup.mock.calls.map(([{ isStale }]) => isStale)).toEqual(expected);
  });

  it('requests a stale backup only for ?stale, and does not share it with a request for a fresh one', async () => {
    const { backup } = backups();
    const staleFlags: (boolean | undefined)[] = [];
    const port = await open({
      getReplica: () =>
        fakeReplica({
          backup: ({ isStale }: BackupOptions = {}) => {
            staleFlags.push(isStale);
            return backup();
          },
        }),
    });
    await Promise.all([sendRequest(port, '/snapshot?stale'), sendRequest(port, '/snapshot')]);
    expect(staleFlags.sort()).toEqual([false, true]);
  });

  it('allows two snapshots to be downloaded at a time, and rejects a third with 429', async () => {
    const { log, large } = backups();
    const backup = async () => {
      const made = await large();
      return { ...made, info: { ...made.info, index: log.requested } };
    };
    const port = await open({ getReplica: () => fakeReplica({ backup }) });
    const readers = [await startDownload(port), await startDownload(port)];
    expect((await sendRequest(port, '/snapshot')).status).toBe(429);
    expect(log.requested).toBe(2);
    for (const reader of readers) reader.destroy();
  });

  it('aborts the response if reading the file fails', async () => {
    const { log, backup } = backups();
    const broken = async () => ({ ...(await backup()), read: () => Promise.reject(new Error('EIO')) });
    const pendingResponse = sendRequest(await open({ getReplica: () => fakeReplica({ backup: broken }) }), '/snapshot');
    await expect(pendingResponse).rejects.toThrow();
    expect(log.released).toBe(1);
  });

  it('responds with 503 and the reason if no snapshot can be taken', async () => {
    const backup = () => Promise.reject(new RaftkvError('QUORUM_LOST', 'no leader answers', 'Wait.'));
    const response = await sendRequest(await open({ getReplica: () => fakeReplica({ backup }) }), '/snapshot');
    expect([response.status, JSON.parse(response.body)]).toEqual([
      503,
      { error: 'no leader answers', code: 'QUORUM_LOST', remedy: 'Wait.' },
    ]);
  });

  it('rejects HEAD', async () => {
    const response = await sendRequest(await open({ getReplica: () => fakeReplica() }), '/snapshot', 'HEAD');
    expect([response.status, response.headers['allow']]).toEqual([405, 'GET']);
  });
});

import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { DurationHistogram } from '../../../src/base/metrics.ts';
import { createCa, issueKeyPair } from '../../../src/cli/certificates/certificate-authority.ts';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import type { MembersView, ReplicaStatus } from '../../../src/replica/replica.ts';
import { formatMetrics } from '../../../src/server/admin/metric-table.ts';
import { createMetricsReader, type MeasuredComponents, type ReadingSources } from '../../../src/server/feed/reading.ts';
import { newCounters } from '../../../src/server/requests/counters.ts';
import { newMetrics } from '../../replica/support.ts';
import { connectPatiently, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { converse } from '../../support/text-client.ts';
import { credentialsOf } from '../../support/users.ts';

const NO_PARTS: MeasuredComponents = { replica: null, transport: null, clients: null, identity: null };

function sourcesWith(changes: Partial<ReadingSources> = {}): ReadingSources {
  return {
    ...{ version: '1.2.3', build: '1.2.3 (0a1b)' },
    clock: createManualClock().clock,
    storeBytesMax: 1000,
    readiness: () => ({ ready: true, reason: '' }),
    diskSpace: async () => ({ sizeBytes: 100, freeBytes: 40 }),
    ...changes,
  };
}

/** Returns the sample lines whose metric names start with `prefix`. */
const samples = (text: string, prefix: string) => text.split('\n').filter((line) => line.startsWith(prefix));

describe('/metrics', () => {
  it("reports the statistics of the node's components", async () => {
    const metrics = newMetrics();
    metrics.reads.record(0.002, 3);
    metrics.reads.record(20);
    const subscribers = { clients: 3, lagBytes: 80, changesBytes: 65_536, orderBytes: 0 };
    const counters = { ...newCounters(), get_hits: 5 };
    counters.failed_writes.diskFull = 2;
    const configuration = createVoterConfiguration([1, 2]);
    const follower = { id: 2, role: 'voter', address: null, joins: false, replaces: 0, matchIndex: 4 } as const;
    const members = (): MembersView => ({
      ...{ leader: 1, term: 1, lastIndex: 10, configuration, changing: false },
      members: [{ ...follower, state: 'replicate', hasRights: true, problem: '' }],
    });
    const replica = { replica: { status: () => new FakeReplica().status(), members }, metrics };
    const use = { connections: 2, subscriptions: 0, excessConnections: 0 };
    const users = [
      { ...use, name: 'shop', connectionsMax: Number.POSITIVE_INFINITY },
      { ...use, name: 'batch', connectionsMax: 3 },
    ];
    const parts = {
      ...NO_PARTS,
      replica,
      clients: {
        connections: 4,
        connectionsMax: 10,
        counters,
        subscribers,
        acceptedConnections: 4,
        users,
        quotas: [],
        requestIds: { count: 2, bytes: 460, usage: 0.25 },
        lockWaiters: 7,
        turnWaits: metrics.reads,
      },
    };
    const text = await formatMetrics(createMetricsReader(parts, sourcesWith())());
    expect(samples(text, 'raftkv_is_leader')).toEqual(['raftkv_is_leader 1']);
    expect(samples(text, 'raftkv_peer_lag')).toEqual(['raftkv_peer_lag_entries{peer="2"} 6']);
    expect(samples(text, 'raftkv_followers')).toEqual(['raftkv_followers 3', 'raftkv_followers_lag_bytes 80']);
    expect(samples(text, 'raftkv_lock_waiters')).toEqual(['raftkv_lock_waiters 7']);
    expect(samples(text, 'raftkv_client_connections ')).toEqual(['raftkv_client_connections 4']);
    expect(samples(text, 'raftkv_user_connections_max')).toEqual(['raftkv_user_connections_max{user="batch"} 3']);
    expect(samples(text, 'raftkv_keys_read_total{result="hit"')).toEqual(['raftkv_keys_read_total{result="hit"} 5']);
    expect(text).toContain('raftkv_proposals_failed_total{reason="disk_full"} 2\n');
    expect(samples(text, 'raftkv_request_duration_seconds').filter((line) => line.includes('read'))).toEqual([
      ...[0.0001, 0.00025, 0.0005, 0.001].map(
        (le) => `raftkv_request_duration_seconds_bucket{kind="read",le="${le}"} 0`,
      ),
      ...[0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10].map(
        (le) => `raftkv_request_duration_seconds_bucket{kind="read",le="${le}"} 3`,
      ),
      'raftkv_request_duration_seconds_bucket{kind="read",le="+Inf"} 4',
      'raftkv_request_duration_seconds_sum{kind="read"} 20.006',
      'raftkv_request_duration_seconds_count{kind="read"} 4',
    ]);
  });

  it("reports each quota's use, whatever characters its prefix has", async () => {
    const credentials = credentialsOf({ anonymous: { write: [''] } }, true, { '"\\\n': 300 });
    const { port, server } = await serveStore({}, undefined, { credentials });
    for (const key of ['"\\\n1', '"\\\n2']) await converse(port, `ms ${btoa(key)} 1 b\r\n1\r\n`);
    const text = await formatMetrics(createMetricsReader({ ...NO_PARTS, clients: server }, sourcesWith())());
    const expected = { bytes: 205, limit_bytes: 300, exceeded_total: 1, unenforced_total: 0 };
    expect(samples(text, 'raftkv_quota')).toEqual(
      Object.entries(expected).map(([name, value]) => String.raw`raftkv_quota_${name}{prefix="\"\\\n"} ${value}`),
    );
  });

  it('reports the client sessions in use', async () => {
    const { port, replica: store } = await serveStore();
    const status = () => ({ ...store.status(), role: 'follower' as const });
    const replica = { replica: { status, members: () => store.members() }, metrics: newMetrics() };
    const read = createMetricsReader({ ...NO_PARTS, replica }, sourcesWith());
    const client = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
    const before = await formatMetrics(read());
    await client.set('a', 'x');
    const during = await formatMetrics(read());
    await client.close();
    expect(samples(before, 'raftkv_client_sessions ')).toEqual(['raftkv_client_sessions 0']);
    expect(samples(during, 'raftkv_client_sessions ')).toEqual(['raftkv_client_sessions 1']);
  });

  it('reports refused peers and the cluster level', async () => {
    const peersMissing = [
      { id: 2, refused: true, problem: 'refused by a peer (version)' },
      { id: 3, refused: false, problem: 'connection refused' },
    ];
    const status = () => ({
      ...new FakeReplica().status(),
      role: 'follower' as const,
      level: 5,
      peersConnected: [4],
      peersMissing,
    });
    const replica = { replica: { status, members: () => new FakeReplica().members() }, metrics: newMetrics() };
    const text = await formatMetrics(createMetricsReader({ ...NO_PARTS, replica }, sourcesWith())());
    expect(samples(text, 'raftkv_level')).toEqual(['raftkv_level 5']);
    expect(samples(text, 'raftkv_peer_refused')).toEqual(
      [4, 2, 3].map((peer) => `raftkv_peer_refused{peer="${peer}"} ${Number(peer === 2)}`),
    );
  });

  it('reports round trips only for members, slowness, and a health problem for a voter without a leader', async () => {
    const metrics = newMetrics();
    for (const id of [2, 3]) metrics.roundTrips.set(id, new DurationHistogram());
    const textOf = (changes: Partial<ReplicaStatus>) => {
      const status = () => ({ ...new FakeReplica().status(), nodeId: 1, ...changes });
      const replica = { replica: { status, members: () => new FakeReplica().members() }, metrics };
      return formatMetrics(createMetricsReader({ ...NO_PARTS, replica }, sourcesWith())());
    };
    expect(samples(await textOf({ role: 'follower', slowness: 'node 1 is slow' }), 'raftkv_is_slow')).toEqual([
      'raftkv_is_slow 1',
    ]);
    const voter = await textOf({ role: 'follower', leader: 0, voters: [1, 2] });
    expect(samples(voter, 'raftkv_health_problem')).toEqual(['raftkv_health_problem 1']);
    expect(samples(voter, 'raftkv_peer_round_trip_seconds_count')).toEqual([
      'raftkv_peer_round_trip_seconds_count{peer="2"} 0',
    ]);
    const newcomer = await textOf({ role: 'follower', leader: 0, voters: [2] });
    expect(samples(newcomer, 'raftkv_health_problem')).toEqual(['raftkv_health_problem 0']);
  });

  it.each([
    ["the node's certificate", 30, 1],
    ['its CA', 1, 30],
  ])('reports when %s expires, if that comes first', async (_, caDays, ownDays) => {
    const validFor = (days: number) => ({ notBefore: new Date(0), notAfter: new Date(Date.UTC(2030, 0, days)) });
    const { notAfter } = validFor(1);
    const ca = await createCa('CA', validFor(caDays));
    const { cert, key } = await issueKeyPair(ca, { commonName: 'a' }, validFor(ownDays));
    const identity = { ca: Buffer.from(ca.cert), cert: Buffer.from(cert), key: Buffer.from(key) };
    const text = await formatMetrics(createMetricsReader({ ...NO_PARTS, identity }, sourcesWith())());
    expect(samples(text, 'raftkv_certificate')).toEqual([
      `raftkv_certificate_expiry_timestamp_seconds ${notAfter.getTime() / 1000}`,
    ]);
  });

  it('omits values that are unknown while the node recovers its log', async () => {
    const text = await formatMetrics(createMetricsReader(NO_PARTS, sourcesWith())());
    expect(samples(text, 'raftkv_has_leader')).toEqual(['raftkv_has_leader 0']);
    for (const name of ['raftkv_term', 'raftkv_store_bytes', 'raftkv_elections', 'raftkv_peer', 'raftkv_certificate'])
      expect(samples(text, name)).toEqual([]);
  });

  it('does not wait for a hung disk, and does not query it again in the meantime', async () => {
    let calls = 0;
    const diskSpace = () => {
      calls++;
      return new Promise<never>(() => {});
    };
    const read = createMetricsReader(NO_PARTS, sourcesWith({ diskSpace }));
    for (let i = 0; i < 2; i++) expect(samples(await formatMetrics(read()), 'raftkv_disk')).toEqual([]);
    expect(calls).toBe(1);
  });

  it('reports the free disk space from the previous query', async () => {
    let freeBytes = 40;
    const diskSpace = async () => ({ sizeBytes: 100, freeBytes });
    const read = createMetricsReader(NO_PARTS, sourcesWith({ diskSpace }));
    await setImmediate();
    freeBytes = 30;
    for (const expected of [40, 30]) {
      expect(samples(await formatMetrics(read()), 'raftkv_disk_free')).toEqual([`raftkv_disk_free_bytes ${expected}`]);
    }
  });
});

import { describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { DurationHistogram } from '../../../src/base/metrics.ts';
import { ArrivalTimes } from '../../../src/server/diagnostics/arrival-times.ts';
import { sampleBusiestClients, TRAFFIC_SAMPLE_MS } from '../../../src/server/diagnostics/busiest-clients.ts';
import { TRACED_KEY_BYTES_MAX } from '../../../src/server/diagnostics/request-trace.ts';
import { ENTRIES_MAX, ENTRIES_PER_SECOND_MAX, SlowLog } from '../../../src/server/diagnostics/slow-log.ts';
import { SlowRequests } from '../../../src/server/diagnostics/slow-requests.ts';
import { StallDetector } from '../../../src/server/diagnostics/stall-detector.ts';
import { storage } from '../../support/binary-packets.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { turn } from '../../support/text-client.ts';
import { basicAuth, credentialsOf } from '../../support/users.ts';

const SET = 'set cart:1 0 0 1\r\nx\r\n';

/** A client port with a fake replica, whose time moves only when the test says so. */
async function setUp(options: Parameters<typeof serveStore>[2] = {}) {
  const time = createManualClock();
  /** `skippedMs` has passed without any timer firing. */
  const state = { skippedMs: 0, reachesMajority: true, clockReads: 0 };
  const nowMs = () => time.clock.monotonicMs() + state.skippedMs;
  const monotonicMs = () => {
    state.clockReads++;
    return nowMs();
  };
  const clock = { ...time.clock, monotonicMs, wallMs: nowMs };
  const core = { term: 1, leader: 1, log: { lastIndex: 0, persistedIndex: 0 } };
  const logWrites = new DurationHistogram();
  const stalls = new StallDetector({ clock, logger: silentLogger, cpuMs: () => 0 });
  const replicaState = { core, logWrites, reachesMajority: () => state.reachesMajority };
  const slowRequests = new SlowRequests({ clock, stalls, replica: replicaState, thresholdMs: 100 });
  stalls.start();
  const replica = new FakeReplica();
  const portOptions = { slowRequests, clock: { ...systemClock, wallMs: nowMs }, ...options };
  const { server, port } = await serveStore({}, replica, portOptions);
  const client = await newClient(server.httpPort ?? port);
  /** Lets time pass with all timers on time. */
  const pass = (ms: number) => {
    for (let passed = 0; passed < ms; passed += 10) time.advance(10);
  };
  const send = async (request: string) => {
    const expected = server.counters.bytes_read + request.length;
    client.send(request);
    await vi.waitUntil(() => server.counters.bytes_read === expected, { interval: 1, timeout: 60_000 });
  };
  /** Sends a request whose result is held back until `meanwhile` has run. Returns the slow log. */
  const delay = async (meanwhile: () => void, request = SET) => {
    replica.hold = true;
    await send(request);
    meanwhile();
    replica.release();
    await client.bytes(1);
    return slowRequests.log.entries();
  };
  return { time, state, core, logWrites, slowRequests, replica, server, client, pass, send, delay };
}

describe('the cause of a slow request', () => {
  it('is backpressure if it has waited for a turn, and every request of a burst counts', async () => {
    const limits = { exemptRequestsMax: 1, windowRequestsMin: 2, windowWorkMs: 0 };
    const { replica, send, pass, client, slowRequests, server } = await setUp({ limits });
    replica.hold = true;
    await send(SET.repeat(10));
    pass(300);
    replica.release();
    await client.reply('STORED\r\n'.repeat(10));
    expect(slowRequests.log.entries()).toMatchObject([
      { cause: 'quorum', durationMs: 300, count: 3 },
      { cause: 'backpressure', durationMs: 300, count: 7 },
    ]);
    expect([slowRequests.durations.get('backpressure')?.count, server.turnWaits.count]).toEqual([7, 1]);
  });

  it('is the quorum if nothing on this node explains the wait', async () => {
    const { delay, pass, client, slowRequests } = await setUp();
    expect(await delay(() => pass(300))).toEqual([
      {
        ...{ atMs: 300, durationMs: 300, cause: 'quorum', command: 'set', key: 'cart:1', isKeyTruncated: false },
        ...{ user: null, client: `127.0.0.1:${client.socket.localPort}`, outcome: 'completed', count: 1 },
      },
    ]);
    expect(slowRequests.durations.get('quorum')).toMatchObject({ count: 1, sum: 0.3 });
  });

  it('is the leader if there was an election, however short', async () => {
    const { delay, pass, core } = await setUp();
    const entries = await delay(() => {
      pass(400);
      Object.assign(core, { term: 2, leader: 3 });
    });
    expect(entries).toMatchObject([{ cause: 'leader', durationMs: 400 }]);
  });

  it.each([
    ['leader', true],
    ['quorum', false],
  ])('is the %s without a leader, if a majority being reachable is %s', async (cause, reachesMajority) => {
    const { delay, pass, core, state, replica } = await setUp();
    core.leader = 0;
    state.reachesMajority = reachesMajority;
    const entries = await delay(() => {
      pass(1000);
      replica.fail('timeout');
    });
    expect(entries).toMatchObject([{ cause, command: 'set', key: 'cart:1', outcome: 'timeout' }]);
  });

  it('is the disk while a write is still in flight', async () => {
    const { delay, pass, core } = await setUp();
    core.log.lastIndex = 1;
    expect(await delay(() => pass(300))).toMatchObject([{ cause: 'disk' }]);
  });

  it('is the disk after several slow writes', async () => {
    const { delay, pass, logWrites } = await setUp();
    const entries = await delay(() => {
      for (let i = 0; i < 4; i++) {
        pass(40);
        logWrites.recordMs(40);
      }
    });
    expect(entries).toMatchObject([{ cause: 'disk' }]);
  });

  it('is backpressure if the request waited in the input buffer', async () => {
    const { replica, send, pass, client, slowRequests } = await setUp();
    replica.setAccepting(false);
    await send(SET);
    pass(200);
    replica.setAccepting(true);
    await client.reply('STORED\r\n');
    expect(slowRequests.log.entries()).toMatchObject([{ cause: 'backpressure', durationMs: 200 }]);
  });

  it('is the CPU if timers keep running late', async () => {
    const { delay, time } = await setUp();
    const entries = await delay(() => {
      for (let i = 0; i < 3; i++) time.advance(150);
    });
    expect(entries).toMatchObject([{ cause: 'cpu' }]);
  });

  it('is a stall, not the disk or the election that the stall has affected, even before a timer fires', async () => {
    const { delay, state, core, logWrites } = await setUp();
    const entries = await delay(() => {
      state.skippedMs = 900;
      core.term++;
      logWrites.recordMs(900);
    });
    expect(entries).toMatchObject([{ cause: 'stall', durationMs: 900 }]);
  });

  it('is a stall for a request that waited in the kernel, but not for the next one', async () => {
    const { delay, time, pass, slowRequests } = await setUp();
    time.advance(900);
    await delay(() => {});
    expect(await delay(() => {})).toMatchObject([{ cause: 'stall', durationMs: 900, count: 1 }]);
    pass(10);
    await turn();
    expect(slowRequests.clock.arrivalMs(0)).toBe(910);
  });
});

describe('the slow log', () => {
  it('ignores fast requests on a connection that was idle, and does not read the clock for each', async () => {
    const { delay, pass, state, client, slowRequests } = await setUp();
    pass(5000);
    await delay(() => pass(90));
    state.clockReads = 0;
    for (let i = 0; i < 50; i++) {
      client.send(SET);
      await client.reply('STORED\r\n');
    }
    expect([state.clockReads, slowRequests.log.entries()]).toEqual([1, []]);
  });

  const longKey = 'k'.repeat(200);
  it.each([
    ['a multi-get', 'get a b\r\n', { command: 'get', key: 'a' }],
    ['a meta command with an encoded key', 'md AP8= b\r\n', { command: 'md', key: '\0\xff' }],
    ['a binary request', storage(1, 'bin', 'x'), { command: 'set', key: 'bin' }],
    ['a long key', `delete ${longKey}\r\n`, { key: longKey.slice(0, TRACED_KEY_BYTES_MAX), isKeyTruncated: true }],
    ['a command without a key', 'flush_all\r\n', { command: 'flush_all', key: '' }],
  ])('describes %s', async (_, request, expected) => {
    const { delay, pass } = await setUp();
    expect(await delay(() => pass(100), request)).toMatchObject([expected]);
  });

  it('describes a transaction by its first key', async () => {
    const { delay, pass, client } = await setUp();
    client.send('begin\r\n');
    await client.reply('\r\n');
    const entries = await delay(() => pass(100), `${SET}delete other\r\ncommit\r\n`);
    expect(entries).toMatchObject([{ command: 'commit', key: 'cart:1' }]);
  });

  it('describes an HTTP request and its user', async () => {
    const http = { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [] };
    const { delay, pass } = await setUp({ http, credentials: credentialsOf({ shop: { write: [''] } }) });
    const headers = `host: localhost\r\nauthorization: ${basicAuth('shop').authorization}\r\ncontent-length: 1`;
    const entries = await delay(() => pass(100), `PUT /items/a%3Ab HTTP/1.1\r\n${headers}\r\n\r\nx`);
    expect(entries).toMatchObject([{ command: 'set', key: 'a:b', user: 'shop' }]);
  });

  it('records a request whose client gave up', async () => {
    const { replica, send, pass, client, slowRequests } = await setUp();
    replica.hold = true;
    await send(SET);
    pass(3000);
    client.socket.resetAndDestroy();
    await expect
      .poll(() => slowRequests.log.entries(), { timeout: 60_000 })
      .toMatchObject([{ outcome: 'disconnected', durationMs: 3000 }]);
  });

  it('is bounded, and keeps the newest entries and the slowest earlier ones', async () => {
    const { delay, pass } = await setUp();
    const [sample = expect.unreachable()] = await delay(() => pass(100));
    const log = new SlowLog();
    const add = (atMs: number, connectionId: number, durationMs: number) =>
      log.add(atMs, connectionId, 'disk', durationMs, () => ({ ...sample, cause: 'disk', atMs, durationMs }));
    for (const durationMs of [100, 9000, 200]) add(0, 1, durationMs);
    for (let second = 1; second <= 100; second++) for (let id = 0; id < 50; id++) add(second * 1000, id, 100 + id);
    const entries = log.entries();
    expect(entries).toHaveLength(ENTRIES_MAX);
    expect(entries[0]).toMatchObject({ durationMs: 9000, count: 3 });
    const newest = entries.filter(({ atMs }) => atMs === 100_000).map(({ durationMs }) => durationMs);
    expect([newest.length, Math.min(...newest)]).toEqual([ENTRIES_PER_SECOND_MAX, 150 - ENTRIES_PER_SECOND_MAX]);
  });
});

it('does not let the age of buffered input grow while a connection stays throttled', () => {
  const arrivals = new ArrivalTimes();
  arrivals.received(0, 0);
  for (let atMs = 10; atMs <= 1000; atMs += 10) {
    arrivals.received(atMs, 100);
    arrivals.consumed(50);
  }
  expect(arrivals.frontMs).toBe(990);
});

it('adds up the traffic of each host and user during the sample, and names the busiest connection', async () => {
  const { server, client, time } = await setUp();
  client.send(SET.repeat(7));
  await client.bytes(7 * 'STORED\r\n'.length);
  const sample = sampleBusiestClients(server.openConnections, time.clock);
  const flooder = await newClient(server.port);
  flooder.send(`${SET.repeat(20)}get none\r\n`);
  client.send('get none\r\n');
  await Promise.all([flooder.reply('END\r\n'), client.reply('END\r\n')]);
  time.advance(TRAFFIC_SAMPLE_MS);
  expect(await sample).toEqual([
    {
      ...{ client: `127.0.0.1:${flooder.socket.localPort}`, user: null, connections: 2 },
      ...{ requests: 22, writes: 20, receivedBytes: 20 * SET.length + 20 },
    },
  ]);
});

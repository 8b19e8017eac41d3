import { describe, expect, it } from 'vitest';
import { describeCluster } from '../../../../src/cli/commands/spawn/banner.ts';
import { SpawnedCluster, type SpawnedNode } from '../../../../src/cli/commands/spawn/spawned-cluster.ts';
import { createManualClock, fakeConfig } from '../../fake-cluster.ts';

function createView(nodeCount: number, voters: number[] = []) {
  const clock = createManualClock();
  let announcements = 0;
  const config = fakeConfig(nodeCount);
  const nodes = new Map<number, SpawnedNode>();
  const missing: (readonly number[])[] = [];
  const listener = {
    onServing: () => announcements++,
    onMajorityUnlisted: (ids: readonly number[]) => missing.push(ids),
  };
  const view = new SpawnedCluster(nodes, clock, listener);
  const become = (state: SpawnedNode['state'], ...ids: number[]) => {
    for (const id of ids) {
      nodes.set(id, {
        state,
        pid: state === 'down' ? undefined : 700 + id,
        leadership: { leader: 0, term: 0 },
        voters,
        members: voters,
        skipsHttpPort: false,
      });
      view.checkServing();
    }
  };
  const follow = (id: number, leader: number, term: number) =>
    nodes.set(id, {
      state: 'serving',
      pid: 700 + id,
      leadership: { leader, term },
      voters,
      members: voters,
      skipsHttpPort: false,
    });
  // Like the spawner, this knows all nodes before any of them reports.
  for (const { id } of config.nodes)
    nodes.set(id, {
      state: 'down',
      pid: undefined,
      leadership: { leader: 0, term: 0 },
      voters: [],
      members: [],
      skipsHttpPort: false,
    });
  become('starting', ...config.nodes.map(({ id }) => id));
  return { view, clock, config, become, follow, missing, announced: () => announcements };
}

describe('SpawnedCluster', () => {
  it('reports the leader of the highest term', () => {
    const { view, follow } = createView(3);
    follow(1, 1, 4);
    follow(2, 3, 5);
    follow(3, 0, 6);
    expect(view.leader).toBe(3);
  });

  it('does not count the listed nodes that are not members toward the majority', () => {
    const { view, clock, become, announced } = createView(3, [1]);
    become('serving', 1);
    clock.timers[0]?.fire();
    expect({ announced: announced(), nonMembers: view.nonMembers }).toEqual({ announced: 1, nonMembers: [2, 3] });
  });

  it('names the voters that the configuration lacks', () => {
    const { view, config, become } = createView(3, [1, 2, 3, 4, 5]);
    become('serving', 1, 2, 3);
    expect(describeCluster(config, view, 'cluster.json')).toMatch(/counts nodes 4 and 5,[\s\S]*member remove 5/);
  });

  it.each([
    [1, [1, 2, 3], [[2, 3]]],
    [1, [1, 2], [[2]]],
    [2, [1, 2, 3, 4], [[3, 4]]],
    [3, [1, 4, 5], [[4, 5]]],
    [2, [1, 2, 3], []],
    [3, [], []],
  ])('with %i listed nodes and the voters %j, reports that it waits for %j', (nodeCount, voters, expected) => {
    const { clock, become, missing } = createView(nodeCount, voters);
    for (let i = 0; i < 2; i++) {
      clock.timers[0]?.fire();
      become('starting', 1);
    }
    expect(missing).toEqual(expected);
  });

  it('does not report a missing majority if the other voters run elsewhere', () => {
    const { clock, become, missing } = createView(1, [1, 2, 3]);
    become('serving', 1);
    clock.timers[0]?.fire();
    expect(missing).toEqual([]);
  });

  it('announces only once, even if nodes restart later', () => {
    const { become, announced } = createView(3);
    become('serving', 1, 2, 3);
    become('down', 3);
    become('serving', 3);
    expect(announced()).toBe(1);
  });

  it('announces nothing if the majority is lost again while it waits for the others', () => {
    const { clock, become, announced } = createView(3);
    become('serving', 1, 2);
    become('down', 2);
    clock.timers[0]?.fire();
    expect(announced()).toBe(0);
    become('serving', 2, 3);
    expect(announced()).toBe(1);
  });

  it('does not wait for a node that the cluster has removed', () => {
    const { become, announced } = createView(3);
    become('removed', 3);
    become('serving', 1);
    expect(announced()).toBe(0);
    become('serving', 2);
    expect(announced()).toBe(1);
  });

  it('announces nothing after it is closed', () => {
    const { view, clock, become, announced } = createView(3);
    become('serving', 1, 2);
    view.close();
    expect(clock.timers).toEqual([]);
    become('serving', 3);
    expect(announced()).toBe(0);
  });
});

describe('the cluster summary', () => {
  const isWindows = process.platform === 'win32';

  it('shows the process ids, the ports, the leader, missing nodes and a sample command', () => {
    const { view, config, become, follow } = createView(3);
    become('down', 1);
    become('serving', 2);
    follow(3, 3, 1);
    const sample = isWindows
      ? 'raftkv cli set a hello'
      : "printf 'set a 0 0 5\\r\\nhello\\r\\nget a\\r\\nquit\\r\\n' | nc 127.0.0.1 11002\n  In telnet or nc, type help for the syntax.";
    expect(describeCluster(config, view, 'cluster.json')).toBe(`
Cluster fake is serving.

  node  pid  clients          peers  admin
  1     -    127.0.0.1:11001  12001  13001  down
  2     702  127.0.0.1:11002  12002  13002  follows
  3     703  127.0.0.1:11003  12003  13003  leads

Config:   cluster.json
Data:     ${config.dataDir}
Watch it: http://127.0.0.1:13002/
Try it:
  ${sample}

Press Ctrl-C to stop. The data is kept.

`);
  });

  it('shows the HTTP ports if there are any', () => {
    const { view, config, become } = createView(2);
    become('serving', 1, 2);
    const [first, second] = config.nodes;
    const nodes = first && second ? [{ ...first, httpPort: 15001 }, second] : [];
    const lines = describeCluster({ ...config, nodes }, view, 'cluster.json').split('\n');
    expect(lines.slice(3, 5)).toEqual([
      '  node  pid  clients          peers  admin  http',
      '  1     701  127.0.0.1:11001  12001  13001  15001  follows',
    ]);
  });

  it.each([
    ['plain', 'http://127.0.0.1:15003/data'],
    ['encrypted', 'https://127.0.0.1:15003/data'],
    ['mutual', undefined],
  ] as const)('links to a data page that a browser can open, if clients are %s', (clients, url) => {
    const { view, config, become } = createView(3);
    become('serving', 2, 3);
    const nodes = config.nodes.map((node) => (node.id === 2 ? node : { ...node, httpPort: 15_000 + node.id }));
    const tls = { ca: '', cert: '', key: '', clients, admin: 'plain', peers: 'plain' } as const;
    expect(/^Browse: +(.*)/m.exec(describeCluster({ ...config, nodes, tls }, view, 'cluster.json'))?.[1]).toBe(url);
  });

  it('suggests raftkv commands if the ports require a certificate', () => {
    const { view, config, become } = createView(3);
    become('serving', 1, 2, 3);
    const tls = { clients: 'mutual', admin: 'mutual' } as unknown as NonNullable<typeof config.tls>;
    const text = describeCluster({ ...config, tls }, view, 'my files/secure.json');
    expect(text).toContain('Watch it: raftkv top\n');
    expect(text).toContain('  raftkv cli set a hello\n');
  });
});

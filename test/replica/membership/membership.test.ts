import { beforeEach, describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { createVoterConfiguration, EMPTY_CONFIGURATION, enterJoint } from '../../../src/raft/state/configuration.ts';
import { ConfigurationTracker } from '../../../src/raft/state/configuration-tracker.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import type { Configuration, Input, LifecycleStatus, Message, NodeAddress } from '../../../src/raft/state/types.ts';
import { HealthReporter } from '../../../src/replica/health/health.ts';
import { Bootstrap } from '../../../src/replica/membership/bootstrap.ts';
import { Membership, MetaWriter, RemovalDetector } from '../../../src/replica/membership/membership.ts';
import { newDirectoryId } from '../../../src/replica/membership/new-ids.ts';
import { ConnectedPeers, PeerSelection } from '../../../src/replica/membership/peer-selection.ts';
import type { LifecycleMessage } from '../../../src/replica/peers/messages.ts';
import type { MetaState } from '../../../src/storage/meta.ts';
import { NO_PROBLEM, type PeerAddress } from '../../../src/transport/types.ts';
import { QUOTA_EXCEEDED, systemError } from '../../support/system-error.ts';
import { addressOf } from '../cluster.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, ManualClock, microtasks, sendTo } from '../support.ts';

const SELF = 2;
const ELECTION_MS = 300;
/** A node that is listed in the configuration file but is not a member. */
const NOT_A_MEMBER = 8;

const CLUSTER = '0123456789abcdef0123456789abcdef';
const OTHER_CLUSTER = 'f'.repeat(32);
/** The directory id that the fake `random` generates. */
const NEW_DIRECTORY = newDirectoryId(() => 0.5);
/** The default directory id of a node. */
const directoryOf = (id: number) => 40 + id;

const news = (
  lifecycle: LifecycleStatus,
  nodes: number[],
  changes: Partial<LifecycleMessage> = {},
): LifecycleMessage => ({
  kind: 'lifecycle',
  lifecycle,
  directoryId: directoryOf(nodes.at(-1) ?? 0),
  nodes,
  first: null,
  ...changes,
});

/** Creates a first configuration with these nodes' directory ids. */
const firstOf = (...ids: number[]): Configuration => {
  const details = ids.map((id) => ({ id, address: null, directoryId: directoryOf(id), joins: false, replaces: 0 }));
  return createVoterConfiguration(ids, details, CLUSTER);
};

function fromLeader(kind: 'append' | 'heartbeat' | 'commit' | 'snapshotOffer'): Message {
  const envelope = { from: 1, to: SELF, term: 1 };
  switch (kind) {
    case 'append':
      return { kind, ...envelope, prevIndex: 0, prevTerm: 0, commitIndex: 0, entries: [] };
    case 'heartbeat':
      return { kind, ...envelope, commitIndex: 0, directoryId: 0, round: 1, clusterFull: false };
    case 'commit':
      return { kind, ...envelope, index: 1, indexTerm: 1, commitIndex: 1 };
    case 'snapshotOffer':
      return { kind, ...envelope, snapshotIndex: 1, snapshotTerm: 1 };
  }
}

/** Tests how node 2 reacts to its own metadata and to its peers' reports. */
describe('a node', () => {
  let core: Core;
  let sent: string[];
  let nodesSent: (readonly number[])[];
  let firstsSent: (Configuration | null)[];
  let stepped: Input[];
  let persisted: string[];
  let onlyVoterNotes: boolean[];
  let clusterIds: string[];
  let clock: ManualClock;
  let noRoom: boolean;
  let fatal: unknown[];
  let removals: number;
  let leavings: boolean[];
  /** The pending metadata writes. */
  let disk: { resolve: () => void; reject: (error: Error) => void }[];
  let connectedPeers: ConnectedPeers;
  let peers: PeerSelection;
  let membership: Membership;
  let metaWriter: MetaWriter;
  let removal: RemovalDetector;
  let health: HealthReporter;
  /** The node ids last passed to `setPeers`. */
  let linked: number[];

  beforeEach(() => {
    sent = [];
    nodesSent = [];
    firstsSent = [];
    stepped = [];
    persisted = [];
    onlyVoterNotes = [];
    clusterIds = [];
    clock = new ManualClock();
    clock.nowMs = 0;
    noRoom = false;
    fatal = [];
    removals = 0;
    leavings = [];
    disk = [];
    linked = [];
  });

  function begin(
    lifecycle: LifecycleStatus,
    {
      initialMembers = [1, 2, 3] as number[] | null,
      term = 0,
      first = null as Configuration | null,
      remembered = null as boolean | null,
      ownAddress = null as NodeAddress | null,
      connectionProblem = NO_PROBLEM,
    } = {},
  ) {
    const configuration =
      lifecycle === 'uninitialized' ? EMPTY_CONFIGURATION : createVoterConfiguration(initialMembers ?? []);
    core = coreOf(SELF, { lifecycle, term, configuration });
    core.eligibility.directoryId = lifecycle === 'uninitialized' ? directoryOf(SELF) : 0;
    const persist = (what: string) => {
      persisted.push(what);
      return new Promise<void>((resolve, reject) => disk.push({ resolve, reject }));
    };
    const durable = { clusterId: lifecycle === 'uninitialized' ? '' : CLUSTER, first };
    const listed = [...(initialMembers ?? []), ...(lifecycle === 'uninitialized' ? [] : [NOT_A_MEMBER])];
    const nodes = listed.map((id) => ({ id, address: (id === SELF && ownAddress) || addressOf(id) }));
    const context = contextOf({
      clock: clock.forProcess(() => true),
      logger: silentLogger,
      initial: { kind: initialMembers === null ? 'join' : 'bootstrap', nodes },
      timing: { electionTimeoutMs: ELECTION_MS },
      transport: {
        send: sendTo((to, message) => {
          if (message.kind !== 'lifecycle') return true;
          const { lifecycle: said, nodes, first: told } = message;
          sent.push(`${to} ${said}`);
          nodesSent.push(nodes);
          firstsSent.push(told);
          return true;
        }),
        isUp: () => true,
        problemOf: () => connectionProblem,
        setPeers(peers: readonly PeerAddress[]) {
          linked = peers.map(({ id }) => id);
        },
        setClusterId: (clusterId: string) => clusterIds.push(clusterId),
      },
      meta: {
        get clusterId() {
          return durable.clusterId;
        },
        get first() {
          return durable.first;
        },
        onlyVoter: remembered,
        async persist(changes: Partial<MetaState>) {
          const { lifecycle: status, clusterId, directoryId, first: told, onlyVoter } = changes;
          if (onlyVoter === undefined) {
            const words = [status, told?.voters.join(' '), clusterId, directoryId];
            await persist(words.filter((each) => each !== undefined).join(' '));
            Object.assign(durable, changes);
            return;
          }
          onlyVoterNotes.push(onlyVoter ?? false);
          if (noRoom) throw systemError(QUOTA_EXCEEDED, 'write');
        },
      },
      onLeaving: (isLeaving: boolean) => leavings.push(isLeaving),
      onRemoved: () => removals++,
    });
    const loop = loopOf(core, {
      onStep(input: Input) {
        stepped.push(input);
        if (input.kind === 'lifecycle') core.eligibility.lifecycle = input.lifecycle;
        if (input.kind === 'begin') core.eligibility.lifecycle = 'normal';
      },
      fail: (error: unknown) => fatal.push(error),
    });
    connectedPeers = new ConnectedPeers(context, loop);
    peers = new PeerSelection(context, loop);
    const bootstrap = new Bootstrap(context, core, peers, connectedPeers);
    metaWriter = new MetaWriter(context, loop);
    membership = new Membership(context, loop, { connectedPeers, peers, bootstrap, metaWriter });
    removal = new RemovalDetector(context, loop);
    health = new HealthReporter(context, loop, bootstrap, connectedPeers);
    membership.onPeerPortOpen();
  }

  function tick(nowMs: number): void {
    clock.moveTo(nowMs);
    peers.onTimer(nowMs);
    membership.onTimer(nowMs);
    metaWriter.onTimer(nowMs);
    health.logNewProblems();
  }

  function linkUp(peer: number, clusterId: string): void {
    health.onPeerConnected(peer);
    removal.onPeerConnected(peer);
    connectedPeers.onPeerConnected(peer, { clusterId, protocolMax: 5 });
    membership.onPeerConnected(peer);
  }

  /** Advances time by this many election timeouts. */
  function listen(electionTimeouts = 1): void {
    for (let ms = 0; ms <= electionTimeouts * ELECTION_MS; ms += 10) tick(ms);
  }

  /** An isolated node also connects to nodes that only its configuration file lists. */
  const isIsolated = () => linked.includes(NOT_A_MEMBER);

  async function written(): Promise<void> {
    for (const { resolve } of disk.splice(0)) resolve();
    await microtasks();
  }

  describe('that is uninitialized', () => {
    /** A node list in which this node has the lowest id. */
    const LIST = [SELF, 3, 4];

    function linkAll(...ids: number[]): void {
      for (const id of ids) {
        linkUp(id, '');
        membership.receive(id, news('uninitialized', LIST, { directoryId: directoryOf(id) }));
      }
    }

    it('and has the lowest id bootstraps a cluster with all directory ids once all nodes are connected and uninitialized', async () => {
      begin('uninitialized', { initialMembers: LIST });
      listen();
      linkAll(3);
      linkUp(4, '');
      await microtasks();
      expect(persisted).toEqual([]);
      linkAll(4);
      await microtasks();
      expect([persisted, stepped]).toEqual([[expect.stringMatching(/^normal 2 3 4 [0-9a-f]{32}$/)], []]);
      await written();
      const input = stepped[0];
      if (input?.kind !== 'begin') throw new Error('the core does not begin');
      expect(input.first.voters).toEqual(LIST);
      expect(input.first.details.map(({ directoryId }) => directoryId)).toEqual(LIST.map(directoryOf));
      expect(input.first.details.map(({ address }) => address)).toEqual(LIST.map(addressOf));
      expect(clusterIds).toEqual([input.first.clusterId]);
      expect(core.eligibility.lifecycle).toBe('normal');
      // From now on it sends the first configuration on each new connection.
      linkUp(3, '');
      expect([sent.at(-1), firstsSent.at(-1)]).toEqual(['3 normal', input.first]);
    });

    it('and does not have the lowest id never bootstraps a cluster', () => {
      begin('uninitialized', { initialMembers: [1, SELF, 3] });
      listen();
      for (const id of [1, 3]) {
        linkUp(id, '');
        membership.receive(id, news('uninitialized', [1, SELF, 3]));
      }
      listen(100);
      expect(persisted).toEqual([]);
    });

    it('adopts a first configuration that names its directory, even while still listening', async () => {
      begin('uninitialized');
      linkUp(1, CLUSTER);
      const first = firstOf(1, SELF, 3);
      membership.receive(1, news('normal', [1, SELF, 3], { first }));
      membership.receive(1, news('normal', [1, SELF, 3], { first }));
      expect([persisted, stepped]).toEqual([[`normal 1 2 3 ${CLUSTER}`], []]);
      await written();
      expect([stepped, clusterIds]).toEqual([[{ kind: 'begin', first }], [CLUSTER]]);
    });

    it.each([
      [
        'another directory of this node',
        { ...firstOf(1, SELF, 3), details: firstOf(1, SELF, 3).details.map((each) => ({ ...each, directoryId: 7 })) },
      ],
      ['other nodes', firstOf(1, 3, 4)],
    ])('does not adopt a first configuration that names %s', (_, first) => {
      begin('uninitialized');
      linkUp(1, CLUSTER);
      membership.receive(1, news('normal', [1, SELF, 3], { first }));
      listen(100);
      expect(persisted).toEqual([]);
    });

    it.each(['normal', 'recovering'] as const)('does not bootstrap while another node is %s', (lifecycle) => {
      begin('uninitialized', { initialMembers: LIST });
      listen();
      linkAll(3);
      linkUp(4, lifecycle === 'normal' ? CLUSTER : '');
      membership.receive(4, news(lifecycle, LIST));
      listen(100);
      expect(persisted).toEqual([]);
      expect(health.problem.text).toMatch(/^node 4 .*belongs? to a cluster/);
    });

    it.each(['append', 'heartbeat', 'commit', 'snapshotOffer'] as const)(
      'joins the cluster of a leader without voting eligibility on receiving %s',
      async (kind) => {
        begin('uninitialized');
        linkUp(1, CLUSTER);
        expect(membership.admitRaftMessage(fromLeader(kind))).toBe(false);
        expect(membership.admitRaftMessage(fromLeader(kind))).toBe(false);
        expect([persisted, stepped, clusterIds]).toEqual([[`recovering ${CLUSTER} ${NEW_DIRECTORY}`], [], []]);
        await written();
        expect(stepped).toEqual([{ kind: 'lifecycle', lifecycle: 'recovering', directoryId: NEW_DIRECTORY }]);
        expect([clusterIds, core.eligibility.lifecycle]).toEqual([[CLUSTER], 'recovering']);
        expect(membership.admitRaftMessage(fromLeader(kind))).toBe(true);
        expect(persisted).toHaveLength(1);
      },
    );

    it('adopts no first configuration and stops announcing itself as uninitialized once it has heard from a leader', async () => {
      begin('uninitialized');
      listen();
      linkUp(1, CLUSTER);
      membership.admitRaftMessage(fromLeader('heartbeat'));
      membership.receive(1, news('normal', [1, SELF, 3], { first: firstOf(1, SELF, 3) }));
      sent.splice(0);
      linkUp(3, '');
      expect([persisted.length, sent]).toEqual([1, []]);
      await written();
      expect(stepped.map(({ kind }) => kind)).toEqual(['lifecycle']);
    });

    it('sends the first configuration only in term 0', () => {
      const first = firstOf(1, SELF, 3);
      begin('normal', { term: 0, first });
      linkUp(1, CLUSTER);
      expect(firstsSent).toEqual([first]);
      begin('normal', { term: 1, first });
      linkUp(1, CLUSTER);
      expect(firstsSent).toEqual([first, null]);
    });

    it('drops Raft messages and does not join through a non-leader or a node without a cluster id', () => {
      begin('uninitialized');
      linkUp(1, '');
      expect(membership.admitRaftMessage(fromLeader('heartbeat'))).toBe(false);
      linkUp(1, CLUSTER);
      expect(
        membership.admitRaftMessage({
          kind: 'vote',
          from: 1,
          to: SELF,
          term: 9,
          transfer: false,
          lastIndex: 1,
          lastTerm: 1,
        }),
      ).toBe(false);
      connectedPeers.onPeerDisconnected(1);
      expect(membership.admitRaftMessage(fromLeader('heartbeat'))).toBe(false);
      expect(persisted).toEqual([]);
    });

    it('joins only the first cluster that it hears from', async () => {
      begin('uninitialized');
      linkUp(1, OTHER_CLUSTER);
      linkUp(3, CLUSTER);
      membership.admitRaftMessage(fromLeader('heartbeat'));
      membership.receive(3, news('normal', [1, SELF, 3], { first: firstOf(1, SELF, 3) }));
      await written();
      expect([persisted, clusterIds]).toEqual([[`recovering ${OTHER_CLUSTER} ${NEW_DIRECTORY}`], [OTHER_CLUSTER]]);
    });

    it('listens before bootstrapping, and for longer if it is the only listed node', () => {
      begin('uninitialized', { initialMembers: LIST });
      linkAll(3, 4);
      for (let ms = 0; ms < ELECTION_MS; ms += 10) tick(ms);
      expect([persisted, sent]).toEqual([[], []]);
      tick(ELECTION_MS);
      expect([persisted.splice(0).length, sent]).toEqual([
        1,
        expect.arrayContaining(['3 uninitialized', '4 uninitialized']),
      ]);
      clock.nowMs = 0;
      begin('uninitialized', { initialMembers: [SELF] });
      for (let ms = 0; ms < 3 * ELECTION_MS; ms += 10) tick(ms);
      expect(persisted).toEqual([]);
      tick(3 * ELECTION_MS);
      expect(persisted).toHaveLength(1);
    });

    it('does not bootstrap while an unknown member tries to connect, and reports that to the operator and its peers', () => {
      begin('uninitialized', { initialMembers: LIST });
      for (const id of [7, 5, 7, 5, 7, 5]) membership.handleUnknownPeer(id, CLUSTER);
      listen();
      linkAll(3, 4);
      expect(persisted).toEqual([]);
      expect(health.problem.text).toMatch(
        /^nodes 5 and 7 of this cluster are not in the configuration file\. Use the same/,
      );
      expect(nodesSent.at(-1)).toEqual([SELF, 3, 4, 5, 7]);
      // The unknown node expires only after a long silence, and each attempt restarts the timer.
      for (let timeouts = 2; timeouts <= 100; timeouts++) {
        tick(timeouts * ELECTION_MS);
        if (timeouts === 50) membership.handleUnknownPeer(5, CLUSTER);
      }
      tick(150 * ELECTION_MS);
      expect(persisted).toEqual([]);
      tick(151 * ELECTION_MS);
      expect(persisted).toHaveLength(1);
    });

    it('waits only briefly for an unknown node that does not retry, and names only some of many', () => {
      begin('uninitialized', { initialMembers: LIST });
      for (let id = 100; id < 200; id++) membership.handleUnknownPeer(id, CLUSTER);
      listen();
      linkAll(3, 4);
      expect(nodesSent.at(-1)).toHaveLength(LIST.length + 16);
      tick(1200);
      expect(persisted).toEqual([]);
      tick(1201);
      expect(persisted).toHaveLength(1);
    });

    it.each([[[SELF, 3, 4, 5]], [[SELF, 3]], [[SELF, 3, 5]], [[]]])(
      'does not bootstrap with a peer that knows of %j',
      (nodes) => {
        begin('uninitialized', { initialMembers: LIST });
        listen();
        linkAll(3);
        linkUp(4, '');
        membership.receive(4, news('uninitialized', nodes));
        expect(persisted).toEqual([]);
        expect(health.problem.text).toMatch(
          nodes.length === 0
            ? /^node 4 only joins an existing cluster: it was started with --join, or has found old data in its dataDir\. .*start without --join\.$/
            : /^the configuration files differ: node 4 knows of nodes?.*, this node of nodes 2, 3 and 4\. Use the same/,
        );
        linkAll(4);
        expect(persisted).toHaveLength(1);
      },
    );

    it('forgets the reports of disconnected peers', () => {
      begin('uninitialized', { initialMembers: LIST });
      listen();
      linkAll(3);
      connectedPeers.onPeerDisconnected(3);
      linkAll(4);
      expect(persisted).toEqual([]);
    });

    it('waits for a leader if it is configured to join', () => {
      begin('uninitialized', { initialMembers: null });
      listen(100);
      expect([persisted, health.problem.text]).toEqual([[], expect.stringContaining('raftkv member add 2')]);
    });

    it('announces its status periodically until it has found a leader', () => {
      begin('uninitialized');
      linkUp(1, '');
      for (let ms = 0; ms < ELECTION_MS; ms += 10) tick(ms);
      expect(sent).toEqual([]);
      for (let ms = ELECTION_MS; ms <= 1000; ms += 10) tick(ms);
      expect(sent.length).toBeGreaterThanOrEqual(3);
      expect(new Set(sent)).toEqual(new Set(['1 uninitialized']));
      sent.splice(0);
      core.eligibility.lifecycle = 'normal';
      core.term = 1;
      core.leader = 1;
      for (let ms = 1000; ms <= 2000; ms += 10) tick(ms);
      expect(sent).toEqual([]);
    });

    it('fails fatally if its transition cannot be persisted', async () => {
      begin('uninitialized', { initialMembers: [SELF] });
      listen(3);
      disk[0]?.reject(new Error('EIO'));
      await microtasks();
      expect([fatal, stepped, clusterIds]).toEqual([[new Error('EIO')], [], []]);
    });
  });

  it('forgets a node of a different cluster that has stopped connecting, unless it is a member', () => {
    begin('normal', { term: 3 });
    core.leader = 3;
    health.recordForeignPeer(NOT_A_MEMBER, 'cluster id a here, b there');
    health.onTimer(clock.nowMs + 5000);
    expect(health.problem.text).toBe('cluster id a here, b there');
    health.onTimer(clock.nowMs + 11_000);
    expect(health.problem.text).toBe('');
    health.recordForeignPeer(1, 'a member');
    health.onTimer(clock.nowMs + 11_000);
    expect(health.problem.text).toBe('a member');
  });

  it('reports both cluster ids while a peer belongs to a different cluster', () => {
    begin('normal', { term: 3 });
    health.recordForeignPeer(1, 'cluster id a here, b there');
    expect(health.problem.text).toBe('cluster id a here, b there');
    // Report it even with a leader, so that an operator deals with the other node.
    core.leader = 3;
    expect(health.problem.text).toBe('cluster id a here, b there');
    linkUp(1, CLUSTER);
    expect(health.problem.text).toBe('');
  });

  it('reports an address that differs from its configuration file, and keeps serving', () => {
    const known = addressOf(SELF);
    const details = [{ id: SELF, address: known, directoryId: 0, joins: false, replaces: 0 }];
    begin('normal', { term: 3, ownAddress: { ...known, host: 'moved.example' } });
    Object.assign(core, {
      configurations: new ConfigurationTracker(
        [{ index: 0, configuration: createVoterConfiguration([SELF], details) }],
        0,
        0,
      ),
    });
    expect(health.problem.text).toMatch(
      /^the members know node 2 at .*, but .* moved\.example .*raftkv member update 2$/,
    );
    core.leader = 1;
    expect(health.problem.text).toBe('');
    begin('normal', { term: 3, ownAddress: known });
    Object.assign(core, {
      configurations: new ConfigurationTracker(
        [{ index: 0, configuration: createVoterConfiguration([SELF], details) }],
        0,
        0,
      ),
    });
    expect(health.problem.text).toBe('');
  });

  describe('that is recovering', () => {
    it('may propose once a committed configuration names its directory and that is persisted', async () => {
      begin('recovering');
      membership.onRecovered();
      expect([persisted, stepped]).toEqual([['normal 0'], []]);
      await written();
      expect(stepped).toEqual([{ kind: 'lifecycle', lifecycle: 'normal', directoryId: 0 }]);
    });
  });

  describe('that is a member', () => {
    it('may propose immediately', () => {
      begin('normal', { term: 3 });
      expect([core.eligibility.lifecycle, persisted]).toEqual(['normal', []]);
    });

    it('exits only when a majority of the others report its removal, since a single node may be out of date', () => {
      begin('normal', { term: 3 });
      removal.handleRemovalNotice(1);
      removal.handleRemovalNotice(1);
      removal.handleRemovalNotice(9);
      expect(removals).toBe(0);
      removal.handleRemovalNotice(3);
      removal.handleRemovalNotice(1);
      expect(removals).toBe(1);
    });
  });

  it('ignores a removal notice from a node that has since accepted its connection', () => {
    begin('normal', { term: 3 });
    removal.handleRemovalNotice(1);
    linkUp(1, CLUSTER);
    removal.handleRemovalNotice(3);
    expect(removals).toBe(0);
    removal.handleRemovalNotice(1);
    expect(removals).toBe(1);
  });

  it('drains its clients once its removal is committed, and accepts clients again if it is added back', () => {
    begin('normal', { term: 3 });
    const { configurations } = core;
    const commit = (configuration: Configuration) => {
      configurations.append(configurations.newest.index + 1, configuration);
      removal.onEntriesApplied();
      configurations.commit(configurations.newest.index);
      return () => removal.onEntriesApplied();
    };
    const change = (id: number, op: 'remove' | 'learner') =>
      enterJoint(createVoterConfiguration([1, SELF, 3]), [{ op, id }]);
    for (const harmless of [change(3, 'remove'), change(SELF, 'learner')]) commit(harmless)();
    const apply = commit(change(SELF, 'remove'));
    expect(leavings).toEqual([]);
    apply();
    apply();
    expect(leavings).toEqual([true]);
    commit(createVoterConfiguration([1, 3]))();
    expect(leavings).toEqual([true]);
    commit(createVoterConfiguration([1, SELF, 3]))();
    expect(leavings).toEqual([true, false]);
  });

  it('reports unknown nodes that tried to connect until it has found a leader or is a member', () => {
    begin('recovering', { initialMembers: [SELF] });
    membership.handleUnknownPeer(1, CLUSTER);
    expect(health.problem.text).toMatch(/^node 1 of this cluster is not in the configuration file/);
    core.leader = 3;
    expect(health.problem.text).toBe('');
    begin('normal', { term: 3 });
    membership.handleUnknownPeer(9, CLUSTER);
    expect(health.problem.text).toBe('');
  });

  it('persists changes to whether it is the only voter in either half of a joint configuration', async () => {
    begin('normal', { term: 3 });
    const become = (voters: number[], votersOutgoing: number[] = []) => {
      core.configurations.append(core.configurations.newest.index + 1, {
        ...createVoterConfiguration(voters),
        votersOutgoing,
      });
      membership.onConfigurationChanged();
    };
    become([1, 2], [1, 2, 3]);
    expect(onlyVoterNotes.splice(0)).toEqual([false]);
    become([2], [1, 2]);
    become([2]);
    become([1, 2], [2]);
    await microtasks();
    expect(onlyVoterNotes.splice(0)).toEqual([true]);
    become([1, 2]);
    become([1]);
    await microtasks();
    expect(onlyVoterNotes.splice(0)).toEqual([false]);
  });

  it('does not blame its configuration file for an outage because a new node tries to connect', () => {
    begin('normal', { term: 3 });
    listen(10);
    membership.handleUnknownPeer(9, '');
    expect({ isIsolated: isIsolated(), problem: health.problem.text }).toEqual({ isIsolated: true, problem: '' });
  });

  it('does not blame a node started with --join once a peer shows that the cluster exists', () => {
    begin('uninitialized', { initialMembers: [1, SELF, 5] });
    linkUp(5, '');
    membership.receive(5, news('uninitialized', []));
    linkUp(1, CLUSTER);
    membership.receive(1, news('normal', [1, SELF]));
    expect(health.problem.text).toBe('node 1 belongs to a cluster: this node waits for its leader');
  });

  it('reports that the members refuse it, even while a node that was just added is connected', () => {
    const connectionProblem = { problem: 'refused', refused: true, refusal: 'unknownPeer' } as const;
    begin('uninitialized', { initialMembers: [1, SELF, 5], connectionProblem });
    linkUp(5, CLUSTER);
    expect(health.problem.code).toBe('unknownToPeers');
  });

  it('becomes isolated after a long time without a leader, and then reports unknown nodes', () => {
    begin('normal', { term: 3 });
    listen(9);
    membership.handleUnknownPeer(9, CLUSTER);
    expect([isIsolated(), health.problem.text]).toEqual([false, '']);
    listen(10);
    membership.handleUnknownPeer(9, CLUSTER);
    expect(isIsolated()).toBe(true);
    expect(health.problem.text).toMatch(/^node 9 of this cluster is not in the configuration file/);
    core.leader = 1;
    tick(11 * ELECTION_MS);
    expect([isIsolated(), health.problem.text]).toEqual([false, '']);
    // A second period of isolation has its own timer and its own unknown nodes.
    core.leader = 0;
    tick(12 * ELECTION_MS);
    tick(21 * ELECTION_MS);
    expect(isIsolated()).toBe(false);
    tick(22 * ELECTION_MS);
    expect([isIsolated(), health.problem.text]).toEqual([true, '']);
  });

  it('writes no metadata at startup if nothing has changed', () => {
    begin('normal', { term: 3, remembered: false });
    expect(onlyVoterNotes).toEqual([]);
    begin('normal', { term: 3, remembered: true });
    expect(onlyVoterNotes).toEqual([false]);
  });

  it('retries the metadata write while the disk is full', async () => {
    noRoom = true;
    begin('normal', { term: 3 });
    await microtasks();
    tick(clock.nowMs + ELECTION_MS);
    await microtasks();
    expect([onlyVoterNotes.splice(0), fatal]).toEqual([[false, false], []]);
    noRoom = false;
    for (let ms = 0; ms <= 4 * ELECTION_MS; ms += 10) tick(clock.nowMs + 10);
    expect(onlyVoterNotes).toEqual([false]);
  });

  it.each([
    ['begins a cluster', 'uninitialized', () => listen(3), 'begin'],
    ['gets its vote', 'recovering', () => membership.onRecovered(), 'lifecycle'],
  ] as const)(
    'outlives a disk that is full when it %s, and goes on once there is room',
    async (_, from, act, input) => {
      begin(from, { initialMembers: [SELF] });
      act();
      for (const { reject } of disk.splice(0)) reject(systemError('ENOSPC', 'write'));
      await microtasks();
      tick(clock.nowMs + 10);
      expect([persisted.length, stepped, fatal]).toEqual([1, [], []]);
      tick(clock.nowMs + ELECTION_MS);
      await written();
      expect(persisted).toEqual([persisted[0], persisted[0]]);
      expect([stepped.map(({ kind }) => kind), fatal]).toEqual([[input], []]);
    },
  );

  it('does not persist whether it is the only voter while recovering, since its configuration may be outdated', () => {
    begin('recovering', { initialMembers: [SELF] });
    membership.onConfigurationChanged();
    expect(onlyVoterNotes).toEqual([]);
  });

  it('does not exit as removed while it is waiting to be added again', () => {
    begin('recovering');
    for (const peer of [1, 3]) removal.handleRemovalNotice(peer);
    expect(removals).toBe(0);
  });

  it('names the peers that have lost data for as long as they report it', () => {
    begin('normal', { term: 3 });
    membership.receive(1, news('recovering', [1, SELF, 3]));
    expect(health.problem.text).toBe('');
    membership.receive(3, news('recovering', [1, SELF, 3]));
    expect(health.problem.text).toContain('nodes 1 and 3 lost data');
    connectedPeers.onPeerDisconnected(1);
    expect(health.problem.text).toBe('');
    membership.receive(1, news('recovering', [1, SELF, 3]));
    membership.receive(3, news('normal', [1, SELF, 3]));
    expect(health.problem.text).toBe('');
  });
});

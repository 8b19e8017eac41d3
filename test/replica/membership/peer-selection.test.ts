import { beforeEach, describe, expect, it } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import type { Configuration } from '../../../src/raft/state/types.ts';
import type { InitialMember } from '../../../src/replica/context.ts';
import { PeerSelection } from '../../../src/replica/membership/peer-selection.ts';
import type { PeerMessage } from '../../../src/replica/peers/messages.ts';
import type { PeerAddress } from '../../../src/transport/types.ts';
import { addressOf } from '../cluster.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, sendTo, TIMING } from '../support.ts';

const detail = (id: number) => ({ id, address: addressOf(id), directoryId: 0, joins: false, replaces: 0 });
const of = (ids: number[], changes: Partial<Configuration> = {}): Configuration => ({
  ...createVoterConfiguration(ids, ids.map(detail)),
  ...changes,
});
const addressesOf = (...ids: number[]): InitialMember[] =>
  ids.map((id) => ({ id, address: { ...addressOf(id), host: 'listed', peerPort: id } }));

describe('the selected peers', () => {
  let told: { peers: readonly PeerAddress[]; removed: readonly number[] }[];

  let said: { to: number; news: PeerMessage }[];

  beforeEach(() => {
    told = [];
    said = [];
  });

  function peersOf(core: Core, nodes: InitialMember[]): PeerSelection {
    const transport = {
      setPeers: (peers: readonly PeerAddress[], removed: readonly number[]) => told.push({ peers, removed }),
      send: sendTo((to, news) => said.push({ to, news }) > 0),
    };
    const peers = new PeerSelection(contextOf({ transport, initial: { nodes } }), loopOf(core));
    peers.updatePeers();
    return peers;
  }

  /** Makes a configuration take effect, committed or not. */
  function adopt(core: Core, configuration: Configuration, { committed = true } = {}): void {
    const index = core.configurations.newest.index + 1;
    core.configurations.append(index, configuration);
    if (committed) core.configurations.commit(index);
  }

  const ids = () =>
    told
      .at(-1)
      ?.peers.map(({ id }) => id)
      .sort();

  it('are the other members, at their addresses from the file, the log or both', () => {
    peersOf(coreOf(2, { configuration: of([1, 2, 3]) }), addressesOf(1));
    expect(told).toEqual([
      {
        peers: [
          { id: 1, host: 'listed', port: 1, fallback: { host: '127.0.0.1', port: addressOf(1).peerPort } },
          { id: 3, host: '127.0.0.1', port: addressOf(3).peerPort },
        ],
        removed: [],
      },
    ]);
  });

  it('are passed to the transport only when they change', () => {
    const core = coreOf(2, { configuration: of([1, 2, 3]) });
    const peers = peersOf(core, addressesOf(1, 3));
    peers.updatePeers();
    expect(told).toHaveLength(1);
    adopt(core, of([1, 2, 3, 4]));
    peers.updatePeers();
    peers.updatePeers();
    expect(told).toHaveLength(2);
    expect(ids()).toEqual([1, 3, 4]);
  });

  it.each([
    ['does not list it', []],
    ['lists it', addressesOf(1, 2, 3)],
  ])('include a member being removed, which is notified only after the commit, if the file %s', (_, listed) => {
    const core = coreOf(1, { configuration: of([1, 2, 3]) });
    const peers = peersOf(core, listed);
    adopt(core, of([1, 2], { removed: [3] }), { committed: false });
    peers.updatePeers();
    expect([ids(), told.at(-1)?.removed]).toEqual([[2, 3], []]);
    core.configurations.commit(core.configurations.newest.index);
    peers.updatePeers();
    expect([ids(), told.at(-1)?.removed]).toEqual([[2], [3]]);
  });

  it('of a new node are those in its configuration file', () => {
    peersOf(coreOf(4, { configuration: createVoterConfiguration([]), lifecycle: 'recovering' }), addressesOf(1, 2, 4));
    expect(ids()).toEqual([1, 2]);
  });

  it('come from the log instead of the file once the node is a member', () => {
    peersOf(coreOf(1, { configuration: of([1, 2]) }), addressesOf(1, 2, 3));
    expect(ids()).toEqual([2]);
  });

  it('include the nodes in the file after a long time without a leader', () => {
    const core = coreOf(1, { configuration: of([1, 2], { removed: [3] }) });
    const peers = peersOf(core, addressesOf(1, 2, 3, 4));
    const timeoutsPass = (count: number) => peers.onTimer(count * TIMING.electionTimeoutMs);
    timeoutsPass(0);
    timeoutsPass(9);
    expect(ids()).toEqual([2]);
    timeoutsPass(10);
    expect(ids()).toEqual([2, 4]);
    core.leader = 2;
    timeoutsPass(11);
    expect(ids()).toEqual([2]);
  });

  it('exclude removed nodes, even if the file of a new node still lists them', () => {
    peersOf(coreOf(4, { configuration: of([1, 2], { removed: [3] }), lifecycle: 'recovering' }), addressesOf(1, 2, 3));
    expect(ids()).toEqual([1, 2]);
  });

  it('are notified of their removal only by a node that is eligible to vote', () => {
    const core = coreOf(4, { configuration: of([1, 2, 4], { removed: [3] }), lifecycle: 'recovering' });
    const peers = peersOf(core, addressesOf(1, 2));
    expect(told.at(-1)?.removed).toEqual([]);
    core.eligibility.lifecycle = 'normal';
    peers.updatePeers();
    expect(told.at(-1)?.removed).toEqual([3]);
  });

  it('include a removed node as soon as an entry adds it again, even if uncommitted', () => {
    const core = coreOf(1, { configuration: of([1, 2], { removed: [3] }) });
    const peers = peersOf(core, addressesOf(1, 2, 3));
    expect([ids(), told.at(-1)?.removed]).toEqual([[2], [3]]);
    adopt(core, of([1, 2], { learners: [3], details: [1, 2, 3].map(detail) }), { committed: false });
    peers.updatePeers();
    expect([ids(), told.at(-1)?.removed]).toEqual([[2, 3], []]);
  });

  it('are reached at the address of an older configuration while their removal is not committed', () => {
    const core = coreOf(1, { configuration: of([1, 2, 3]) });
    adopt(core, of([1, 2], { removed: [3] }), { committed: false });
    peersOf(core, addressesOf(2));
    expect(told.at(-1)?.peers).toContainEqual({ id: 3, host: '127.0.0.1', port: addressOf(3).peerPort });
  });

  it('include the members that a peer reports, until this node has a newer configuration', () => {
    const core = coreOf(1, { configuration: of([1, 2, 3]) });
    const peers = peersOf(core, addressesOf(1, 2, 3));
    peers.receive(3, { kind: 'membersNews', index: 5, configuration: of([1, 4, 5]) });
    expect(ids()).toEqual([2, 3, 4, 5]);
    expect(told.at(-1)?.peers).toContainEqual({ id: 4, host: '127.0.0.1', port: addressOf(4).peerPort });
    // Older and repeated updates change nothing.
    const changes = told.length;
    peers.receive(3, { kind: 'membersNews', index: 4, configuration: of([1, 9]) });
    peers.receive(3, { kind: 'membersNews', index: 5, configuration: of([1, 4, 5]) });
    expect(told).toHaveLength(changes);
    core.configurations.append(6, of([1, 4]));
    core.configurations.commit(6);
    peers.updatePeers();
    expect(ids()).toEqual([4]);
    peers.receive(3, { kind: 'membersNews', index: 6, configuration: of([1, 9]) });
    expect(ids()).toEqual([4]);
  });

  it('include only the leader from the reported members while a leader is known', () => {
    const core = coreOf(1, { configuration: of([1, 2, 3]) });
    const peers = peersOf(core, addressesOf(1, 2, 3));
    core.leader = 2;
    peers.receive(3, { kind: 'membersNews', index: 2 ** 50, configuration: of([1, 2, 9]) });
    expect(ids()).toEqual([2, 3]);
    // A node that was offline is contacted by a leader that it does not know.
    core.leader = 0;
    peers.updatePeers();
    peers.receive(2, { kind: 'membersNews', index: 7, configuration: of([1, 4, 5]) });
    expect(ids()).toEqual([2, 3, 4, 5, 9]);
    core.leader = 5;
    peers.updatePeers();
    expect(ids()).toEqual([2, 3, 5]);
  });

  it('are sent the committed configuration, unless it is the first one', () => {
    const core = coreOf(1, { configuration: of([1, 2, 3]) });
    const peers = peersOf(core, addressesOf());
    peers.sendMembers(2);
    adopt(core, of([1, 2, 3, 4]));
    adopt(core, of([1, 2]), { committed: false });
    peers.sendMembers(3);
    expect(said).toEqual([{ to: 3, news: { kind: 'membersNews', index: 1, configuration: of([1, 2, 3, 4]) } }]);
  });
});

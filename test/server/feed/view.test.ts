import { describe, expect, it } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import type { Configuration } from '../../../src/raft/state/types.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';
import { buildClusterView, type PeerState, type ViewInputs } from '../../../src/server/feed/view.ts';
import { NO_PROBLEM } from '../../../src/transport/types.ts';
import { addressOf } from '../../replica/cluster.ts';
import { sampleWith } from './samples.ts';

const detail = (id: number) => ({ id, address: addressOf(id), directoryId: 0, joins: false, replaces: 0 });

type TestInputs = Partial<Omit<ViewInputs, 'peerOf'>> & { readonly peerOf?: (id: number) => Partial<PeerState> };

const HEALTHY_PEER = { isLinked: true, silentMs: 10, sample: sampleWith(), memberMs: 60_000, ...NO_PROBLEM };

function buildView({ peerOf, ...changes }: TestInputs = {}) {
  return buildClusterView({
    ...{ cluster: 'test', nodeId: 1, atMs: 0, own: sampleWith(), readiness: { reason: '' } },
    configuration: createVoterConfiguration([1, 2], [1, 2].map(detail)),
    listedNodes: [{ id: 1, ...addressOf(1) }],
    hadVote: () => false,
    peerOf: (id) => ({ ...HEALTHY_PEER, ...peerOf?.(id) }),
    ...changes,
  });
}

const changeOf = (configuration: Configuration) => buildView({ configuration }).memberChange;

describe('a cluster view', () => {
  it('lists all members and all nodes in the configuration file, with their known addresses', () => {
    const { nodes } = buildView({ listedNodes: [{ id: 5, ...addressOf(5) }] });
    expect(nodes.map(({ id, addresses }) => [id, addresses.admin])).toEqual([
      [1, '127.0.0.1:13001'],
      [2, '127.0.0.1:13002'],
      [5, '127.0.0.1:13005'],
    ]);
  });

  it('reports each health problem and warning once, even if several nodes report it', () => {
    const sample = sampleWith({ healthProblem: 'no disk', warnings: ['a clock is wrong'] });
    const view = buildView({ own: sample, peerOf: () => ({ isLinked: true, silentMs: 0, sample, problem: '' }) });
    expect([view.healthProblems, view.warnings]).toEqual([['no disk'], ['a clock is wrong']]);
  });

  it('explains why a member is not ready or is unreachable, and ignores non-members', () => {
    const unreachable = { isLinked: false, silentMs: 10, sample: null, problem: 'refused' };
    const view = buildView({
      readiness: { reason: 'stopping' },
      peerOf: () => unreachable,
      listedNodes: [{ id: 5, ...addressOf(5) }],
    });
    expect(view.healthProblems).toEqual(['node 1 is not ready: stopping', 'node 2 is unreachable: refused']);
  });

  it.each<[string, Partial<PeerState>, string[]]>([
    ['was just added', { isLinked: false, silentMs: 60_000, memberMs: 100 }, []],
    ['has just connected', { silentMs: 2_000, memberMs: 2_000 }, []],
    ['failed to connect', { isLinked: false, memberMs: 100, problem: 'connection refused' }, ['unreachable']],
    ['has been silent for long', { silentMs: 60_000 }, ['unreachable']],
  ])('blames a member without a sample only after a failure: one that %s', (_what, peer, codes) => {
    const { nodes, healthProblemCodes } = buildView({ peerOf: () => ({ sample: null, ...peer }) });
    expect({ pending: nodes[1]?.pending, codes: healthProblemCodes }).toEqual({ pending: codes.length === 0, codes });
  });

  it('shows a sentence with an unknown code as it is', () => {
    const healthProblemCode = 'fromALaterVersion';
    const healthProblem = 'this node is not a member of a cluster yet; to add it: raftkv member add 2';
    const view = buildView({ peerOf: () => ({ sample: sampleWith({ healthProblem, healthProblemCode }) }) });
    expect(view.healthProblems).toEqual([healthProblem]);
  });

  it('reports the same problems as `raftkv status`', () => {
    const own = sampleWith({ commitIndex: 20_000, appliedIndex: 20_000, storeBytes: 95, storeBytesMax: 100 });
    const sample = sampleWith({
      appliedIndex: 5,
      certificateExpiryMs: 24 * 3600 * 1000,
      peersMissing: [{ id: 1, ...NO_PROBLEM }],
    });
    const view = buildView({ own, peerOf: () => ({ isLinked: true, silentMs: 0, sample, problem: '' }) });
    expect(view.healthProblems).toEqual([
      'node 2 is 19995 log entries behind',
      'the certificate of node 2 expires in 1.0 days, or its CA does',
      'the store is 95% full; a full store rejects writes',
      'nodes 1 and 2 are not connected to each other',
    ]);
  });

  it('explains why two nodes are not connected, preferring a permanent reason to a transient one', () => {
    const missing = (id: number, refused: boolean, problem: string) => ({ peersMissing: [{ id, refused, problem }] });
    const own = sampleWith({ peersConnected: [], ...missing(2, false, 'no answer') });
    const sample = sampleWith({ peersConnected: [], ...missing(1, true, 'refused by a peer (version)') });
    const view = buildView({ own, peerOf: () => ({ isLinked: true, silentMs: 0, sample, problem: '' }) });
    expect(view.healthProblems).toEqual(['nodes 1 and 2 are not connected to each other: refused by a peer (version)']);
  });

  it('describes an upgrade based on the reachable nodes', () => {
    const own = sampleWith({ version: '0.2.0', build: '0.2.0 (b)' });
    const peer = { isLinked: true, silentMs: 0, sample: sampleWith(), problem: '' };
    expect(buildView({ own, peerOf: () => peer }).upgrade).toMatch(/0\.2\.0 \(b\) on node 1, 0\.1\.0 on node 2$/);
    expect(buildView({ own, peerOf: () => ({ ...peer, isLinked: false }) }).upgrade).toBe('');
  });

  it('lists the nodes in the configuration file while this node recovers its log', () => {
    const listedNodes = [1, 2].map((id) => ({ id, ...addressOf(id) }));
    const peerOf = () => ({ isLinked: false, silentMs: 0, sample: null, problem: '' });
    const view = buildView({
      own: null,
      readiness: { reason: 'recovering the log' },
      configuration: null,
      listedNodes,
      peerOf,
    });
    expect(view).toMatchObject({ leader: null, term: 0, clusterId: '', voters: [] });
    expect(view.nodes).toMatchObject([{ id: 1, reachable: true, sample: null }, { id: 2 }]);
    expect(view.healthProblems).toEqual(['node 1 is not ready: recovering the log']);
  });

  it.each([
    ['is waiting for the leader', [1, 2, 3], [], 'uninitialized'],
    ['is being demoted', [1, 3], [1, 2, 3], 'recovering'],
    ['is receiving data', [1, 3], [], 'learner'],
    ['is being promoted', [1, 2, 3], [1, 3], 'follower'],
  ] satisfies [string, number[], number[], NodeSample['role']][])(
    'reports a single notice and no problems for a wiped node that %s',
    (_what, voters, votersOutgoing, role) => {
      const learners = voters.includes(2) || votersOutgoing.length > 0 ? [] : [2];
      const details = [detail(1), { ...detail(2), joins: !voters.includes(2) }, detail(3)];
      const configuration = { ...createVoterConfiguration([1, 2, 3], details), voters, votersOutgoing, learners };
      const empty = sampleWith({
        role,
        ready: false,
        reason: 'any wording',
        reasonCode: 'notAdded',
      });
      const hasAll = { isLinked: true, silentMs: 0, sample: sampleWith(), problem: '' };
      const peerOf = (id: number) => (id === 2 ? { ...hasAll, sample: empty } : hasAll);
      const known = { configuration, peerOf, hadVote: () => true };
      const view = buildView(known);
      expect(view.memberChange).toBe('node 2 lost its data and is restoring it from its peers; no action is needed');
      expect(view.healthProblems).toEqual([]);
      expect([...new Set([...view.voters, ...(view.joining ?? [])])].sort()).toEqual([1, 2, 3]);
      // Without a leader or an intact majority, the node cannot restore its data.
      const withoutLeader = buildView({ ...known, own: sampleWith({ leader: null }) });
      const withoutMajority = buildView({ ...known, peerOf: (id) => ({ ...peerOf(id), isLinked: id === 2 }) });
      for (const { healthProblemCodes } of [withoutLeader, ...(role === 'uninitialized' ? [withoutMajority] : [])])
        expect(healthProblemCodes).toContain('catchingUp');
    },
  );

  it('does not take a new voter whose sample predates its promotion for one that lost its data', () => {
    const configuration = createVoterConfiguration([1, 2, 3], [1, 2, 3].map(detail));
    const peerOf = (id: number) => (id === 3 ? { sample: sampleWith({ role: 'recovering', ready: false }) } : {});
    expect(buildView({ configuration, peerOf, hadVote: () => true })).toMatchObject({
      memberChange: '',
      healthProblems: [],
    });
  });

  it('advises adding a listed node, unless it was removed', () => {
    const listedNodes = [4, 5].map((id) => ({ id, ...addressOf(id) }));
    const configuration = { ...createVoterConfiguration([1, 2], [1, 2].map(detail)), removed: [5] };
    expect(buildView({ listedNodes, configuration }).warnings).toEqual([
      'node 4 is not a member of the cluster; to add it: raftkv member add 4',
    ]);
  });

  it('does not take a voter that is being removed for one that lost its data', () => {
    const configuration = { ...createVoterConfiguration([1, 2], [1, 2, 3].map(detail)), votersOutgoing: [1, 2, 3] };
    expect(buildView({ configuration, hadVote: () => true })).toMatchObject({
      memberChange: 'the voters change from nodes 1, 2 and 3 to nodes 1 and 2',
      warnings: [],
    });
  });

  describe('with members of another cluster', () => {
    const problem = 'node 1 has cluster id aaa, and its peer has bbb';
    const foreign = { isLinked: false, sample: null, problem, refused: true, refusal: 'history' };
    const mismatch = { healthProblem: problem, healthProblemCode: 'clusterIdMismatch' };

    it('names the member and both cluster ids, instead of saying that it receives the data', () => {
      const details = [detail(1), detail(2), ...[3, 4].map((id) => ({ ...detail(id), joins: true }))];
      const configuration = { ...createVoterConfiguration([1, 2]), learners: [3, 4], details };
      const view = buildView({ own: sampleWith(mismatch), configuration, peerOf: (id) => (id === 3 ? foreign : {}) });
      expect(view).toMatchObject({
        memberChange: 'node 4 receives all data, then it votes',
        healthProblems: [expect.stringMatching(/^node 3 belongs to a different cluster.*aaa.*bbb.* stop node 3, move/)],
        healthProblemCodes: ['clusterIdMismatch'],
      });
    });

    it('blames neither side without a leader, since the watched node may be the odd one out', () => {
      const { healthProblems } = buildView({
        own: sampleWith({ ...mismatch, role: 'preCandidate', leader: null }),
        configuration: createVoterConfiguration([1, 2, 3], [1, 2, 3].map(detail)),
        peerOf: () => foreign,
      });
      expect(healthProblems).toEqual([problem, ...[2, 3].map((id) => `node ${id} is unreachable: ${problem}`)]);
    });
  });

  it('describes the membership change in progress', () => {
    const settled = createVoterConfiguration([1, 2, 3], [1, 2, 3, 4].map(detail));
    const joining = { ...detail(4), joins: true };
    expect(changeOf(settled)).toBe('');
    expect(changeOf({ ...settled, learners: [4] })).toBe('');
    expect(changeOf({ ...settled, learners: [4], details: [joining] })).toBe('node 4 receives all data, then it votes');
    expect(changeOf({ ...settled, learners: [4], details: [{ ...joining, replaces: 3 }] })).toBe(
      'node 4 receives all data, then it replaces node 3',
    );
    expect(changeOf({ ...settled, voters: [1, 2, 4], votersOutgoing: [1, 2, 3] })).toBe(
      'the voters change from nodes 1, 2 and 3 to nodes 1, 2 and 4',
    );
  });
});

describe('a cluster view with nodes that have no data', () => {
  const listed = (...ids: number[]) => ids.map((id) => ({ id, ...addressOf(id) }));
  const linked = (sample: NodeSample) => ({ isLinked: true, silentMs: 0, sample, problem: '' });
  const emptyWith = (reason: string, code = '') =>
    sampleWith({
      role: 'uninitialized',
      leader: null,
      ready: false,
      reason,
      reasonCode: code,
      healthProblem: reason,
      healthProblemCode: code,
    });
  const noMembers = createVoterConfiguration([]);

  it('does not advise adding a node while there is no leader', () => {
    const own = sampleWith({ leader: null });
    const peerOf = () => ({ isLinked: false, silentMs: 0, sample: null, problem: '' });
    expect(buildView({ own, peerOf, listedNodes: listed(4) }).warnings).toEqual([
      'node 4 is not a member of the cluster',
    ]);
  });

  it("does not present a peer's problem as that of the watched node", () => {
    const samples = new Map([
      [2, sampleWith({ leader: null })],
      [3, emptyWith('node 2 belongs to a cluster: this node waits for its leader', 'awaitingLeader')],
    ]);
    const waiting = emptyWith('any wording', 'notAdded');
    const peerOf = (id: number) => linked(samples.get(id) ?? waiting);
    const view = buildView({ own: emptyWith(''), configuration: noMembers, listedNodes: listed(2, 3, 5), peerOf });
    expect([...view.healthProblems, ...view.warnings]).toEqual([
      'node 3 reports: node 2 belongs to a cluster: this node waits for its leader',
    ]);
  });

  it('says why each peer is unreachable, unless the peer only does not know this node', () => {
    const problems = [{}, {}, { problem: 'connection refused' }, { problem: 'any wording', refusal: 'unknownPeer' }];
    const peerOf = (id: number) => ({ isLinked: false, sample: null, ...problems[id] });
    const view = buildView({ own: emptyWith(''), configuration: noMembers, listedNodes: listed(2, 3, 4), peerOf });
    expect(view.healthProblems).toEqual(['node 2 is unreachable: connection refused']);
  });

  it.each([false, true])('reports the full disk of a node that is receiving the data (was a voter: %s)', (hadVote) => {
    const healthProblem = 'the disk of node 2 is full';
    const sample = sampleWith({ role: 'recovering', ready: false, reason: healthProblem, healthProblem });
    const configuration = { ...createVoterConfiguration([1], [1, 2].map(detail)), learners: [2] };
    const view = buildView({ configuration, hadVote: () => hadVote, peerOf: () => linked(sample) });
    expect(view.healthProblems).toEqual([healthProblem]);
  });
});

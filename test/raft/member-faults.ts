import { isIneligible } from '../../src/raft/eligibility.ts';
import { findMemberDetail, isMember, isVoter, members } from '../../src/raft/state/configuration.ts';
import { isQuorumOf } from '../../src/raft/state/core.ts';
import type { Configuration, MemberChange, NodeId } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import type { Random } from '../support/random.ts';

/** Helpers for fuzzing membership: random changes, and checks that a fault leaves the cluster with a quorum. */

const NO_ADDRESS = { host: 'nowhere', clientPort: 1, peerPort: 2, adminPort: 3 };

/** The configurations that can still decide a quorum: the latest known to be committed, and all later ones. */
export function configurationsInForce(cluster: CoreCluster): Configuration[] {
  const nodes = [...cluster.nodes.values()];
  const newest = Math.max(0, ...nodes.map(({ core }) => core?.configurations.committed.index ?? 0));
  return nodes.flatMap(({ core, disk, initialConfiguration: initial }) =>
    (core?.configurations.entries ?? disk.configurations(initial))
      .filter(({ index, configuration }) => index >= newest && configuration.voters.length > 0)
      .map(({ configuration }) => configuration),
  );
}

/** Whether the eligible nodes that satisfy `agrees` form a quorum in every configuration that can be in effect. */
export function decide(cluster: CoreCluster, agrees: (id: NodeId) => boolean): boolean {
  return configurationsInForce(cluster).every((configuration) =>
    isQuorumOf(configuration, (id) => agrees(id) && isEligible(cluster, configuration, id)),
  );
}

/**
 * Whether the nodes that satisfy `agrees` can keep the cluster available on their own, even if a leader that has not
 * noticed the failures is about to promote a learner.
 */
export function survives(cluster: CoreCluster, agrees: (id: NodeId) => boolean): boolean {
  const toCome = [...cluster.nodes.values()].flatMap(({ core }) => {
    if (core === null || core.leading === null) return [];
    const { leading } = core;
    const configuration = core.configurations.current;
    const joining = configuration.learners.filter(
      (id) => leading.progress.get(id)?.canVote === true && findMemberDetail(configuration, id)?.joins === true,
    );
    return joining.map((id) => ({ ...configuration, voters: [...configuration.voters, id] }));
  });
  const isThere = (configuration: Configuration, id: NodeId) => agrees(id) && isEligible(cluster, configuration, id);
  return (
    decide(cluster, agrees) &&
    toCome.every((configuration) => isQuorumOf(configuration, (id) => isThere(configuration, id)))
  );
}

/**
 * Whether removing `id` leaves a quorum of eligible voters. The leader cannot know about a disk that was just lost, so
 * removing an intact voter at that moment could destroy the quorum.
 */
export function mayRemove(cluster: CoreCluster, leader: NodeId, id: NodeId): boolean {
  const configuration = cluster.node(leader).core?.configurations.current;
  if (configuration === undefined) return false;
  const voters = configuration.voters.filter((voter) => voter !== id);
  return isQuorumOf({ ...configuration, voters }, (voter) => isEligible(cluster, configuration, voter));
}

function isEligible(cluster: CoreCluster, configuration: Configuration, id: NodeId): boolean {
  const node = cluster.nodes.get(id);
  if (node === undefined || findMemberDetail(configuration, id)?.directoryId !== node.disk.directoryId) return false;
  return node.core === null ? node.disk.lifecycle === 'normal' : !isIneligible(node.core);
}

/** Generates a random membership change to send to `leader`, which may be invalid. */
export function randomChange(cluster: CoreCluster, leader: NodeId, random: Random): MemberChange {
  const configuration = cluster.node(leader).core?.configurations.current;
  const ids = [...cluster.nodes.keys()];
  const present = configuration === undefined ? [] : members(configuration);
  const absent = ids.filter((id) => !present.includes(id));
  const what = random.below(10);
  if (what < 5 && absent.length > 0) {
    const replaces = random.chance(0.4) ? random.pick(ids) : 0;
    return { op: 'add', id: random.pick(absent), address: NO_ADDRESS, joins: random.chance(0.8), replaces };
  }
  if (what < 9) return { op: 'remove', id: random.pick(random.chance(0.2) ? ids : present) };
  return { op: 'promote', id: random.pick(random.chance(0.2) ? ids : present) };
}

/**
 * Returns why membership has not settled yet, or null if it has: every running member is eligible, no change is in
 * progress, and every joining learner is promoted unless that would lose the quorum.
 */
export function whyUnsettled(cluster: CoreCluster, isAlive: (id: NodeId) => boolean): string | null {
  const leader = cluster.leader();
  if (leader === undefined) return 'no leader';
  const configuration = leader.configurations.current;
  if (!leader.configurations.isCommitted) return 'a change is not committed';
  if (!isVoter(configuration, leader.id)) return `node ${leader.id} is the leader but not a voter`;
  if (configuration.autoLeave) return 'a joint configuration is not left';
  for (const id of members(configuration)) {
    const { core } = cluster.node(id);
    if (!isAlive(id) || core === null) continue;
    if (isIneligible(core)) return `node ${id} is ${core.eligibility.lifecycle} and has no vote`;
    const detail = findMemberDetail(configuration, id);
    if (detail?.directoryId !== core.eligibility.directoryId)
      return `the directory of node ${id} is not the configured one`;
    if (detail?.joins !== true || isVoter(configuration, id)) continue;
    const voters = [...configuration.voters, id].filter((voter) => voter !== detail.replaces);
    const next = { ...configuration, voters, votersOutgoing: configuration.voters };
    if (isQuorumOf(next, isAlive)) return `learner ${id} is not promoted`;
  }
  return null;
}

/** The live nodes that are members in the latest leader's configuration. */
export function activeOf(cluster: CoreCluster, alive: readonly NodeId[]): NodeId[] {
  const configuration = cluster.leader()?.configurations.current;
  return alive.filter((id) => configuration === undefined || isMember(configuration, id));
}

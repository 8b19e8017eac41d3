import type { Core } from '../../src/raft/state/core.ts';
import type { Configuration, MemberChange, NodeId } from '../../src/raft/state/types.ts';
import { isQuorum, keyOf } from './durability.ts';
import { committedIn } from './member-checks.ts';
import type { SimNode } from './node.ts';

/**
 * Keeps faults within what a cluster can survive: in every configuration that is in effect on any node, or soon may be,
 * a majority must have an intact data directory. Faults and the simulated operator consult this class before they
 * destroy a directory.
 */
export class IntactDirectories {
  readonly #nodes: readonly SimNode[];
  /** Membership changes that were requested and may not have completed yet. */
  readonly pending = new Set<MemberChange>();

  constructor(nodes: readonly SimNode[]) {
    this.#nodes = nodes;
  }

  /** Whether the cluster is healthy enough to survive the corruption or loss of this node's data. */
  mayLoseData(victim: SimNode): boolean {
    const configurations = this.#activeConfigurations();
    if (configurations.length === 0 || victim.core === null) return false;
    const intact = this.#intact((node) => node !== victim);
    // A joint configuration includes the new directory of a voter that lost its data. That directory can vote only
    // after it has fetched the log, which requires a leader.
    const voting = this.#intact((node) => node !== victim && node.core?.eligibility.lifecycle === 'normal');
    if (!configurations.every((each) => isQuorum(each, (key) => voting.has(key)))) return false;
    return configurations.every((each) => this.#possible(each).every((one) => isQuorum(one, (key) => intact.has(key))));
  }

  /** Whether this voter may be removed. It may not while any other voter is unavailable or not intact. */
  mayLoseVoter(id: NodeId): boolean {
    const intact = this.#intact(({ running }) => running !== null);
    return this.#activeConfigurations().every(({ voters, votersOutgoing, details }) =>
      details.every(
        (detail) =>
          detail.id === id ||
          !(voters.includes(detail.id) || votersOutgoing.includes(detail.id)) ||
          intact.has(keyOf(detail.id, detail.directoryId)),
      ),
    );
  }

  /** The directories that have lost none of their votes or acknowledged entries. */
  #intact(also: (node: SimNode) => boolean): ReadonlySet<string> {
    const keys = new Set<string>();
    for (const node of this.#nodes) {
      const { core } = node;
      if (core === null || core.eligibility.lifecycle === 'uninitialized' || node.isRemoved || !also(node)) continue;
      keys.add(keyOf(node.id, core.eligibility.directoryId));
    }
    return keys;
  }

  /** For every node, the latest configuration that it knows to be committed, and all later ones. */
  #activeConfigurations(): readonly Configuration[] {
    const found = new Set<Configuration>();
    for (const { core, isRemoved } of this.#nodes) {
      if (core === null || isRemoved || core.eligibility.lifecycle === 'uninitialized') continue;
      for (const each of activeConfigurationsOf(core)) if (each.voters.length > 0) found.add(each);
    }
    return [...found];
  }

  /** Returns a configuration and those that pending promotions and membership changes may turn it into. */
  #possible(configuration: Configuration): readonly Configuration[] {
    const changes: { readonly adds: NodeId; readonly drops: NodeId }[] = [];
    for (const { id, joins, replaces } of configuration.details) if (joins) changes.push({ adds: id, drops: replaces });
    for (const change of this.pending) {
      if (change.op === 'remove') changes.push({ adds: 0, drops: change.id });
      else if (change.op === 'promote') changes.push({ adds: change.id, drops: 0 });
      else if (change.op === 'add' && change.joins) changes.push({ adds: change.id, drops: change.replaces });
    }
    const possible = [configuration];
    let all = configuration;
    for (const { adds, drops } of changes) {
      possible.push(changed(configuration, adds, drops));
      all = changed(all, adds, drops);
      possible.push(all);
    }
    return possible;
  }
}

function activeConfigurationsOf(core: Core): readonly Configuration[] {
  const committed = committedIn(core);
  const later = core.configurations.entries.filter(({ index }) => index > core.log.commitIndex);
  return [committed, ...later.map(({ configuration }) => configuration)];
}

function changed(configuration: Configuration, adds: NodeId, drops: NodeId): Configuration {
  const voters = configuration.voters.filter((id) => id !== drops && id !== adds);
  // An unknown node can't be assumed to be intact.
  return { ...configuration, voters: adds === 0 || voters.length === 0 ? voters : [...voters, adds] };
}

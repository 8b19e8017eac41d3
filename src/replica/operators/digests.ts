import { members } from '../../raft/state/configuration.ts';
import { isQuorumOf } from '../../raft/state/core.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import type { StateDigestMessage } from '../peers/messages.ts';

/** In the place of a digest: there is none. */
export const UNKNOWN = '';

/** What each replica has said last of its state, this one included. Some may be at a later checkpoint than others. */
export class Digests {
  readonly #told = new Map<NodeId, StateDigestMessage>();

  /**
   * If a replica tells two digests in a row for one checkpoint, two processes run under its id, and neither counts.
   * This guards against accidents; only TLS keeps a stranger out (docs/security.md).
   */
  add(from: NodeId, message: StateDigestMessage): void {
    const before = this.#told.get(from);
    const isContradiction = before?.index === message.index && before.digest !== message.digest;
    this.#told.set(from, isContradiction ? { ...message, digest: UNKNOWN } : message);
  }

  lastOf(id: NodeId): StateDigestMessage | undefined {
    return this.#told.get(id);
  }

  /** Whether a member has passed the checkpoint at `index` without a digest, and so will never tell one. */
  isMissedByAny(configuration: Configuration, index: number): boolean {
    return members(configuration).some((id) => {
      const told = this.#told.get(id);
      return told !== undefined && told.index >= index && told.digest === UNKNOWN;
    });
  }

  /** The digests of the members that have told one for the checkpoint at `index`. */
  at(configuration: Configuration, index: number): Map<NodeId, string> {
    const digests = new Map<NodeId, string>();
    for (const id of members(configuration)) {
      const told = this.#told.get(id);
      if (told?.index === index && told.digest !== UNKNOWN) digests.set(id, told.digest);
    }
    return digests;
  }
}

/** What the digests of one checkpoint say. */
export interface Comparison {
  /** The digest that a majority of the voters has. `UNKNOWN` if there is none. */
  readonly digest: string;
  /** The nodes that have another digest; if no digest has a majority, all nodes, provided that their digests differ. */
  readonly differing: readonly NodeId[];
}

/**
 * Compares the digests of replicas at one entry. Only a majority of the voters can say which state is right: with two
 * digests of two voters, both are named and no one is right.
 */
export function compareDigests(configuration: Configuration, digests: ReadonlyMap<NodeId, string>): Comparison {
  const distinct = new Set(digests.values());
  for (const digest of distinct) {
    if (!isQuorumOf(configuration, (id) => digests.get(id) === digest)) continue;
    const differing = [...digests].filter(([, other]) => other !== digest).map(([id]) => id);
    return { digest, differing: differing.sort(byId) };
  }
  return { digest: UNKNOWN, differing: distinct.size > 1 ? [...digests.keys()].sort(byId) : [] };
}

function byId(one: NodeId, other: NodeId): number {
  return one - other;
}

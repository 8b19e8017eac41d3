import { configuredDirectoryOf } from '../../raft/rights.ts';
import { type ClusterId, NO_CLUSTER, type NodeId } from '../../raft/state/types.ts';
import { Component, type PeerHello } from '../component.ts';
import type { LifecycleMessage } from '../peers/messages.ts';

/** The linked nodes, and what each has said of its data directory. */
export class Neighbors extends Component {
  /** By linked node: the cluster id of the directory at the other end. */
  readonly links = new Map<NodeId, ClusterId>();
  /** The last lifecycle message of each linked node. */
  readonly heard = new Map<NodeId, LifecycleMessage>();

  override linkUp(peer: NodeId, { clusterId }: PeerHello): void {
    this.links.set(peer, clusterId);
  }

  override linkLost(peer: NodeId): void {
    this.links.delete(peer);
    this.heard.delete(peer);
  }

  receive(peer: NodeId, message: LifecycleMessage): void {
    this.heard.set(peer, message);
  }

  /** The history to which the directory of a linked node belongs; `NO_CLUSTER` if none. */
  clusterIdOf(peer: NodeId): ClusterId {
    return this.links.get(peer) ?? NO_CLUSTER;
  }

  /** Those that have lost data, as they say. */
  lostData(): ReadonlySet<NodeId> {
    // An empty directory that the configuration does not name has lost what the node had.
    const isLost = ([id, { lifecycle, directoryId }]: [NodeId, LifecycleMessage]) =>
      lifecycle === 'recovering' ||
      (lifecycle === 'uninitialized' && configuredDirectoryOf(this.core, id) !== directoryId);
    return new Set([...this.heard].filter(isLost).map(([id]) => id));
  }
}

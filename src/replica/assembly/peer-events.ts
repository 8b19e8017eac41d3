import type { ClusterId, NodeId } from '../../raft/state/types.ts';
import type { TransportEvents } from '../../transport/types.ts';
import type { ReplicaContext } from '../context.ts';
import type { NodeLoop } from '../node-loop.ts';
import type { CoreMessage, PeerMessage } from '../peers/messages.ts';
import { PeerGuard } from '../peers/peer-guard.ts';
import { decodeSnapshotMessage } from '../snapshots/snapshot-wire.ts';
import { type Components, listComponents } from './components.ts';

/** Dispatches transport events (peer messages, connects and disconnects) to the replica's components. */
export class PeerEvents implements TransportEvents {
  readonly #loop: NodeLoop;
  readonly #components: Components;
  readonly #guard: PeerGuard;

  constructor(context: ReplicaContext, loop: NodeLoop, components: Components) {
    this.#loop = loop;
    this.#components = components;
    this.#guard = new PeerGuard(context, loop.core);
  }

  onFrame(peer: NodeId, frame: Buffer): void {
    // Only decoding may throw to the transport, which treats an exception as a protocol error by the peer.
    const message = this.#guard.decode(peer, frame);
    this.#loop.run(() => this.#receive(peer, message));
  }

  #receive(peer: NodeId, message: PeerMessage): void {
    const { proposals, membership, peers, stateCheck, monitor, prober, locks, access } = this.#components;
    switch (message.kind) {
      case 'proposal':
        proposals.add(peer, message);
        return;
      case 'lifecycle':
        membership.receive(peer, message);
        return;
      case 'membersNews':
        peers.receive(peer, message);
        return;
      case 'stateDigest':
        stateCheck.receive(peer, message);
        return;
      case 'sampleRequest':
      case 'sampleReply':
        monitor.receive(peer, message);
        return;
      case 'latencyProbe':
      case 'latencyReply':
        prober.receive(peer, message);
        return;
      case 'lock':
        locks.receive(peer, message);
        return;
      case 'accessReport':
      case 'accessAgreement':
        access.receive(peer, message);
        return;
      default:
        this.#receiveForCore(message);
    }
  }

  #receiveForCore(message: CoreMessage): void {
    const { membership, sender, clusterClock, readGate } = this.#components;
    if (message.kind === 'heartbeatReply') {
      sender.handleHeartbeatReply(message);
      clusterClock.handleHeartbeatReply(message);
    }
    if (!membership.admitRaftMessage(message)) return;
    if (message.kind === 'readIndex') readGate.expireThenRead(message.from, { kind: 'receive', message });
    else this.#loop.step({ kind: 'receive', message });
  }

  onPeerConnected(peer: NodeId, clusterId: ClusterId, protocolMax: number): void {
    this.#loop.run(() => {
      for (const component of listComponents(this.#components))
        component.onPeerConnected?.(peer, { clusterId, protocolMax });
      this.#loop.step({ kind: 'linkUp', peer });
    });
  }

  onPeerDisconnected(peer: NodeId): void {
    this.#loop.run(() => {
      for (const component of listComponents(this.#components)) component.onPeerDisconnected?.(peer);
      this.#loop.step({ kind: 'linkLost', peer });
    });
  }

  onSnapshotFrame(peer: NodeId, frame: Buffer): void {
    const message = decodeSnapshotMessage(frame, peer);
    const { snapshotServer, fetcher } = this.#components;
    this.#loop.run(() =>
      message.kind === 'read' ? snapshotServer.receive(peer, message) : fetcher.receive(peer, message),
    );
  }

  onSnapshotConnectionUp(peer: NodeId): void {
    this.#loop.run(() => this.#components.fetcher.onSnapshotConnectionUp(peer));
  }

  onRemovalNotice(peer: NodeId): void {
    this.#loop.run(() => this.#components.removal.handleRemovalNotice(peer));
  }

  onUnknownPeer(peer: NodeId, clusterId: ClusterId): void {
    this.#loop.run(() => this.#components.membership.handleUnknownPeer(peer, clusterId));
  }

  onForeignPeer(peer: NodeId, text: string): void {
    this.#loop.run(() => this.#components.health.recordForeignPeer(peer, text));
  }
}

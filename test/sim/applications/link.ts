import type { Bottleneck } from './bottleneck.ts';

type Edit = ((text: string, nodeId: number) => string) | null;

export const PACKET_BYTES = 1_500;
/** A fast link delivers this much of its traffic at a time, because each delivery is slow to simulate. */
const DELIVERY_MS = 2;

/** The network between one application and the nodes. A scene changes it to cause a fault at an exact moment. */
export class Link {
  /** Added to the time that the cluster needs. */
  roundTripMs = 0;
  /** Added to the round trip to one node. */
  extraRoundTripMs: (nodeId: number) => number = () => 0;
  /** In each direction. Every connection gets all of it, unless there are `bottlenecks`. */
  bytesPerMs = Infinity;
  bottlenecks: Record<'inbound' | 'outbound', Bottleneck> | null = null;
  /** How long a new connection carries nothing. */
  handshakeMs = 0;
  /** Whether TLS connections succeed. They are not encrypted. */
  acceptsTls = false;
  /** Data in both directions is held back until this time. */
  stalledUntilMs = 0;
  /** A connection that loses one response loses all later ones too. */
  losesResponses = false;
  /** The ids of the nodes that refuse new connections. */
  refusing: readonly number[] = [];
  /** The ids of the nodes to which nothing gets through. */
  silent: readonly number[] = [];
  /** These let a node pass for another server. */
  editResponse: Edit = null;
  editRequest: Edit = null;
  onRequest: ((request: string, nodeId: number) => void) | null = null;
  dialCount = 0;
  sentBytes = 0;
  receivedBytes = 0;

  /** Shortens the pages of listings, which would otherwise take thousands of items to fill. */
  limitPages(itemsMax: number): void {
    const limit = (line: string) => {
      const [flag = '', requested = itemsMax] = / L(\d+)(?= |$)/.exec(line) ?? [];
      return `${line.replace(flag, '')} L${Math.min(Number(requested), itemsMax)}`;
    };
    this.editRequest = (request) => request.replace(/^list .*/gm, limit);
  }

  /** Makes the nodes answer `ERROR` to a command, as older ones do. */
  hideCommand(name: string): void {
    this.editRequest = (request) => request.replace(new RegExp(`^${name}\\b`, 'gm'), 'unknown');
  }

  /** Returns the packets that the node receives. */
  carryRequest(bytes: Buffer, nodeId: number): Buffer[] {
    this.sentBytes += bytes.length;
    this.onRequest?.(bytes.toString(), nodeId);
    return this.#toPackets(bytes, nodeId, this.editRequest);
  }

  /** Returns the packets that the application receives. */
  carryResponse(bytes: Buffer, nodeId: number): Buffer[] {
    this.receivedBytes += bytes.length;
    return this.#toPackets(bytes, nodeId, this.editResponse);
  }

  #toPackets(sent: Buffer, nodeId: number, edit: Edit): Buffer[] {
    const bytes = edit === null ? sent : Buffer.from(edit(sent.toString('latin1'), nodeId), 'latin1');
    if (this.bytesPerMs === Infinity) return [bytes];
    const size = Math.max(PACKET_BYTES, Math.floor(DELIVERY_MS * this.bytesPerMs));
    const length = Math.ceil(bytes.length / size);
    return Array.from({ length }, (_, i) => bytes.subarray(i * size, (i + 1) * size));
  }
}

/** Connections to this port bypass the application's link. */
export const DIRECT_PORT = 11212;
/** Resolves to the addresses of all nodes. Each node also has the name that it advertises, such as `node-1`. */
export const CLUSTER_HOST = 'cluster';
/** A load balancer, which passes each connection to the next running node. */
export const BALANCED_HOST = '10.0.0.100';

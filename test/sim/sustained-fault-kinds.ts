/** Long-lasting faults that affect one node, usually the leader, while nothing else fails; see sustained-fault.ts. */
export const SUSTAINED_FAULT_KINDS = [
  /** The node's disk hangs, but its process and connections keep working (hashicorp/raft 503). */
  'diskHangs',
  /** The node's disk is slow but never stalls, while clients write continuously. */
  'diskSlow',
  /** All disks change speed together and occasionally stall together, while clients write continuously. */
  'disksChange',
  /** The node receives nothing, but all peers receive what it sends. */
  'inboundBlocked',
  'outboundBlocked',
  'partitioned',
  'killed',
  'poweredOff',
  'frozen',
  /** One direction of one peer connection is partitioned (Cloudflare, 2 November 2020). */
  'oneWay',
  /** The node's disk is too full to extend the log, while the others have free space. */
  'full',
  /** All disks are full, and all nodes keep serving reads. */
  'allFull',
  /** The node loses its data directory, restarts with an empty one, and recovers. */
  'wiped',
  /**
   * Like `wiped`, but for the node that bootstrapped the cluster alone, whose configuration file lists no other node.
   */
  'staleConfig',
] as const;
export type SustainedFaultKind = (typeof SUSTAINED_FAULT_KINDS)[number];

/** The reason a client's read or write failed without a result. */
export type Failure =
  /** The request timed out waiting for a quorum. A write may still take effect; a read was not performed. */
  | 'timeout'
  /** The node is shutting down. A write may still take effect. */
  | 'stopping'
  /**
   * This node installed a snapshot instead of applying the entries that contain the request, so the result is lost. The
   * write has usually taken effect, unless it was sent in parts or another process ended this node's session.
   */
  | 'overtaken'
  /**
   * This node took itself out of service because its state diverged from the other replicas. A write may still take
   * effect.
   */
  | 'outOfService'
  /** The write was rejected and has no effect, because no quorum of nodes has free disk space. */
  | 'diskFull'
  /** The write was rejected and has no effect, because the leader keeps the cluster below the base level. */
  | 'lowLevel';

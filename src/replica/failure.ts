/** Why a request got no result. */
export type Failure =
  /** The request timeout passed without a quorum. A write may still take effect; a read has not happened. */
  | 'timeout'
  /** The node is stopping. The same caution holds for writes. */
  | 'stopping'
  /**
   * This node installed a snapshot instead of applying the entries that hold the request, so its result is lost. A
   * write has usually taken effect, but not if it was sent in parts, or if another process ended this node's session.
   */
  | 'overtaken'
  /**
   * This node has taken itself out of service, because its state differs from that of the others. A write may take
   * effect.
   */
  | 'outOfService'
  /** Refused, and certainly without effect: no quorum of nodes has room on its disk. */
  | 'diskFull';

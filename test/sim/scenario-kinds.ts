/** Scripted event sequences that are too unlikely to occur by chance, run on a healthy cluster; see scenarios.ts. */
export const SCENARIO_KINDS = [
  /**
   * A process dies after renaming a snapshot but before the rename is durable. After the next start, the power fails.
   */
  'lostRename',
  /** A large write is torn and overwritten by a smaller one. Then smaller writes are torn just before its remains. */
  'tornTwice',
  /** A node's old disk is reinstalled, and its clients write as they did with the replacement disk. */
  'oldDiskWrites',
  /** A dead incarnation's registration reaches the log after that of its successor, which is writing. */
  'lateRegistration',
  /** A node starts on a directory from a different cluster, with the same members and a longer log with later terms. */
  'foreignDirectory',
  /** A bit flips in one replica's memory, and an operator requests a state comparison. */
  'flippedBit',
  /** A bit flips in the last log entry in one node's memory, and the cluster keeps running. */
  'flippedEntry',
  /**
   * While a snapshot is in flight to a follower, another leader sends it the same entries, which it can't commit yet.
   */
  'keptTail',
  /**
   * A follower's WAL hangs before it has persisted the leader's term, and the follower is offered a snapshot from that
   * term.
   */
  'slowLog',
  /** While entries are read back from disk for a follower, the log is compacted beyond them. */
  'slowReader',
  /**
   * The whole cluster is suspended for a long time, and a client's write is the first event that the leader handles on
   * resuming.
   */
  'allSuspended',
] as const;
export type ScenarioKind = (typeof SCENARIO_KINDS)[number];

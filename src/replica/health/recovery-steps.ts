/** What to do when no majority has its data. The log and `raftkv status` print these steps, as does the manual. */

export interface RecoveryStep {
  readonly text: string;
  readonly commands: readonly string[];
}

export function recoverySteps(verifyCommands: readonly string[]): RecoveryStep[] {
  return [
    {
      text:
        'Bring the nodes back with their disks, which loses nothing. Start any node that is down. If a volume is not ' +
        'mounted, stop its node, mount it and start the node. Never put back an older copy.',
      commands: [],
    },
    {
      text:
        'If that is not possible, stop all nodes. Keep all data directories, including damaged/: they may hold the ' +
        'last copy.',
      commands: [],
    },
    { text: "On each node's machine, see where its data ends:", commands: verifyCommands },
    {
      text:
        'Recover from the node with the highest term, then the highest entry. If the cluster was ever restored or ' +
        'recovered, and the cluster ids differ or are missing, take the latest write instead. Writes that the node ' +
        'lacks are lost:',
      commands: ['raftkv recover --force-new-cluster --id ID'],
    },
  ];
}

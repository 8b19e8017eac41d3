import type { Mutant } from './mutant.ts';

/** Bugs in the request window, and in a lagging node's patience. */
export const floodMutants: readonly Mutant[] = [
  {
    name: 'turn-never-resumes',
    fault: 'does not serve a connection at its turn',
    file: 'server/clients/window-turns.ts',
    find: 'this.#connection.serve();',
    replace: '',
  },
  {
    name: 'lagging-follower-campaigns',
    fault: 'replaces a leader that is no slower than itself',
    file: 'raft/election.ts',
    find: '+ graceTicks',
    replace: '',
    test: 'test/sim/floods.gate.test.ts',
  },
  {
    name: 'lagging-leader-steps-down',
    fault: 'gives up on followers that are no slower than itself',
    file: 'raft/raft.ts',
    find: '+ graceTicks',
    replace: '',
    test: 'test/sim/floods.gate.test.ts',
  },
  {
    name: 'grace-delays-fast-failover',
    fault: 'waits for a leader whose connection has closed',
    file: 'raft/election.ts',
    find: 'core.leader === NO_NODE ? 0 : core.graceTicks',
    replace: 'core.graceTicks',
    test: 'test/sim/floods.gate.test.ts',
  },
];

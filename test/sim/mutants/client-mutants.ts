import type { Mutant } from './mutant.ts';

/** Bugs in the client library. */
export const clientMutants: readonly Mutant[] = [
  {
    name: 'early-failover-renumbers-writes',
    fault: 'resends writes in a new session when a health check finds that their node has failed',
    file: 'client/nodes/failover.ts',
    within: '#handleNodeFailed',
    find: 'this.#dispatchAll();',
    replace: 'this.#window.reset(); this.#dispatchAll();',
  },
  {
    name: 'client-stays-with-slow-node',
    fault: 'never leaves a node that still answers, as 0.5.0 did',
    file: 'client/nodes/health-check.ts',
    within: '#endComparison',
    find: '!isMuchSlower(suspectMs, alternativeMs)',
    replace: 'suspectMs >= 0',
    applications: true,
  },
  {
    name: 'client-chases-fastest-node',
    fault: 'moves to any node that is a little faster',
    file: 'client/nodes/health-check.ts',
    within: 'isMuchSlower',
    find: 'MUCH_SLOWER_FACTOR * otherMs',
    replace: 'otherMs',
    applications: true,
  },
];

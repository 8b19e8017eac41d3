import type { Mutant } from './mutant.ts';

/** These tests run chosen programs and scenes in the simulator, which few random seeds would. */

/** Bugs that let a client's backlog sustain itself, or that fail calls without need. */
export const backlogMutants: readonly Mutant[] = [
  {
    name: 'new-locks-ignore-overload',
    fault: "sends new locks in order of arrival in an overload, so that the holders' work is rejected",
    file: 'client/nodes/dispatcher.ts',
    find: 'admission.isOverloaded(nowMs)',
    replace: 'false',
    finding: 'clients-243.json',
  },
  {
    name: 'slow-packet-taken-for-drop',
    fault: 'resends a burst whose first packet takes longer than a probe, as 1.2.0 and 1.3.0 did',
    file: 'client/nodes/connection.ts',
    find: 'wasIdle && this.#mayBeDropped && this.#events.waitsForDisk',
    replace: 'false',
    finding: 'clients-335.json',
  },
  {
    name: 'turn-awaits-response',
    fault: 'lets queued transactions take two round trips each, so that their backlog sustains itself',
    file: 'client/transaction.ts',
    find: 'LATE_SHARE_OF_TIMEOUT * timeoutMs',
    replace: '0',
    applications: true,
  },
  {
    name: 'turns-leave-no-gap',
    fault: "always hurries a client's queue of transactions, so that other clients keep losing",
    file: 'client/transaction.ts',
    find: 'LATE_SHARE_OF_TIMEOUT * timeoutMs',
    replace: 'timeoutMs',
    applications: true,
  },
];

import type { Mutant } from './mutant.ts';

/** Bugs in the rule that no node honors what a majority has withdrawn (docs/internals/design/access.md). */
export const withdrawalMutants: readonly Mutant[] = [
  {
    name: 'minority-keeps-right',
    fault: 'lets a minority keep a right alive',
    file: 'replica/rights.ts',
    find: 'if (2 * count > voterCount) return true;',
    replace: 'if (2 * (count + 1) > voterCount) return true;',
  },
  {
    name: 'absent-voters-keep-right',
    fault: 'counts the absent voters for every right, and ignores the reference nodes',
    file: 'replica/rights.ts',
    find: 'if (2 * count > voterCount) return true;',
    replace: 'if (2 * (count + absentCount) > voterCount) return true;',
  },
  {
    name: 'reference-nodes-not-stored',
    fault: 'forgets the reference nodes in a restart, which locks out the user of a new password',
    file: 'replica/access/agreement.ts',
    find: 'this.#metaWriter.write({ referenceNodes: reference });',
    replace: '',
  },
  {
    name: 'older-reference-nodes-adopted',
    fault: "adopts a returning node's outdated reference nodes",
    file: 'replica/access/agreement.ts',
    find: 'reference.sequence - this.#reference.sequence) <= 0',
    replace: 'reference.sequence - this.#reference.sequence) === 0',
  },
  {
    name: 'access-not-confirmed',
    fault: 'accepts writes before it knows of the withdrawals that it has missed',
    file: 'replica/access/contact.ts',
    within: 'isConfirmed',
    body: 'return true;',
  },
  {
    name: 'pause-keeps-contact',
    fault: 'trusts its agreement after a pause',
    file: 'replica/access/contact.ts',
    find: 'if (nowMs - this.#lastAwakeMs > this.context.timing.electionTimeoutMs) this.#period++;',
    replace: '',
  },
  {
    name: 'lost-leader-keeps-contact',
    fault: 'trusts its agreement while it is cut off',
    file: 'replica/access/contact.ts',
    within: 'onLeaderChanged',
    body: '',
  },
];

import type { Mutant } from './mutant.ts';

/** Bugs in the rule that no node honors what a majority has withdrawn (docs/internals/design/access.md). */
export const withdrawalMutants: readonly Mutant[] = [
  {
    name: 'minority-keeps-right',
    fault: 'rounds half of the voters down, so that a minority keeps a right alive',
    file: 'replica/rights.ts',
    find: 'Math.ceil(voterCount / 2)',
    replace: 'Math.floor(voterCount / 2)',
  },
  {
    name: 'absent-voters-keep-right',
    fault: 'counts the absent voters for every right, and ignores the reference nodes',
    file: 'replica/rights.ts',
    find: 'if (count >= neededCount) return true;',
    replace: 'if (count + absentCount >= neededCount) return true;',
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

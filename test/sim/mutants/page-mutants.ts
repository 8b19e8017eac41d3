import type { Mutant } from './mutant.ts';

const test = 'test/page/editing/promises.test.ts';

/** Bugs in the data page's editing state machine. */
export const pageMutants: readonly Mutant[] = [
  {
    name: 'page-says-saved-beside-an-edit',
    fault: 'keeps saying "Saved" after the user has typed more',
    file: 'page/editing/step.ts',
    within: 'stepForm',
    find: 'update(moveOn(state), key, { draft: { ...form.draft,',
    replace: 'update(state, key, { draft: { ...form.draft,',
    also: { file: 'page/editing/view.ts', find: "intent.kind === 'save' && hasDraft", replace: 'false' },
    test,
  },
  {
    name: 'page-writes-untouched-value',
    fault: 'saves the value on screen along with a new TTL, which reverts the writes since it was read',
    file: 'page/editing/form.ts',
    find: '...(value !== undefined && { value: fromEditable(value) }),',
    replace: "value: value ? fromEditable(value) : (base?.value ?? ''),",
    test,
  },
  {
    name: 'page-cannot-delete-busy-item',
    fault: 'ties even a forced deletion to a version, which a busy item has already left behind',
    file: 'page/editing/plan.ts',
    find: 'if (intent.isForced) return change(null, true);',
    replace: "if (intent.isForced) return isBusy ? stop('changed') : change(null);",
    test,
  },
  {
    name: 'page-recreates-with-old-ttl',
    fault: 'gives a recreated item the few seconds that its expired version had left',
    file: 'page/editing/plan.ts',
    find: "return stop('needsTtl');",
    replace: 'return change({ value: base.value, flags: base.flags, ...fields, ttl: base.ttl });',
    test,
  },
];

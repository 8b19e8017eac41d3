import fc from 'fast-check';
import { expect, it } from 'vitest';
import type { Event } from '../../../src/page/editing/state.ts';
import { SEED } from '../../support/seed.ts';
import { Scene, type Store, startStore } from './scene.ts';
import { User } from './user.ts';

/** Interleaves a user, another client, the clock and the network at random. `user.ts` has the properties. */

const LOCK_ID = '10cc10cc-52f1-8d0e-9a41-7be0c3f5d218';
/** Far more than any write needs. */
const MESSAGES_MAX = 40;

interface Run {
  readonly scene: Scene;
  readonly user: User;
  readonly latePolls: Event[];
  /** Returns a new number each time, so that every value shows who wrote it. */
  readonly unique: () => number;
}

const write = ({ scene, unique }: Run, fields: object) =>
  scene.writeAsOther({ op: 'set', value: `theirs ${unique()}`, ...fields });
const poll = async ({ scene, user }: Run) => user.receivePoll(await scene.poll());

async function finishWrite(run: Run, isBusy: boolean) {
  for (let message = 0; run.scene.screen.isBusy; message++) {
    expect(message, 'every write ends').toBeLessThan(MESSAGES_MAX);
    if (isBusy && run.scene.request) await write(run, { keepTtl: true });
    await run.user.advance();
    run.user.checkScreen();
  }
}

const USER_ACTIONS = {
  type: ({ user, unique }) => user.edit({ value: `mine ${unique()}` }),
  setTtl: ({ user }) => user.edit({ ttl: '20' }),
  removeTtl: ({ user }) => user.edit({ ttl: null }),
  setFlags: ({ user, unique }) => user.edit({ flags: `${1000 + unique()}` }),
  toggleFocus: ({ scene }) => scene.dispatch({ kind: 'focus', isFocused: !scene.screen.form.isFocused }),
  save: ({ user }) => user.click('save'),
  overwrite: ({ user }) => user.click('overwrite'),
  delete: ({ user }) => user.click('delete'),
  undo: ({ user }) => user.click('undo'),
  discard: ({ user }) => user.click('discard'),
  async leaveAndReturn(run) {
    for (const key of ['other', run.scene.key]) run.scene.dispatch({ kind: 'open', key });
    await poll(run);
  },
} satisfies Record<string, (run: Run) => unknown>;

const SURROUNDINGS = {
  otherWrites: (run) => write(run, { keepTtl: true }),
  otherWritesWithTtl: (run) => write(run, { ttl: 10 }),
  otherEncodes: (run) => write(run, { flags: 80 }),
  otherLocks: (run) => write(run, { value: `${LOCK_ID} ${run.unique()}`, ttl: 10 }),
  otherTouches: ({ scene }) => scene.writeAsOther({ op: 'touch', ttl: 500 }),
  otherDeletes: ({ scene }) => scene.writeAsOther({ op: 'delete' }),
  timePasses: ({ scene }) => scene.wait(11),
  poll,
  pollIsDelayed: async ({ scene, latePolls }) => latePolls.push(await scene.poll()),
  pollArrives({ user, latePolls }) {
    for (const response of latePolls.splice(0)) user.receivePoll(response);
  },
  messageArrives: ({ user }) => user.advance(),
  messageIsLost: ({ user }) => user.giveUp(),
} satisfies Record<string, (run: Run) => unknown>;

const ACTIONS = {
  ...USER_ACTIONS,
  ...SURROUNDINGS,
  confirm: ({ user }: Run) => user.confirm('keep'),
  clearFlags: ({ user }: Run) => user.confirm(0),
  finish: (run: Run) => finishWrite(run, false),
  finishWhileBusy: (run: Run) => finishWrite(run, true),
};
type Action = keyof typeof ACTIONS;

const oneOf = (...actions: Action[]) => fc.constantFrom(...actions);
const anyOf = (actions: object) => oneOf(...(Object.keys(actions) as Action[]));
const noise = fc.array(fc.oneof(anyOf(SURROUNDINGS), anyOf(ACTIONS), oneOf('messageArrives', 'timePasses', 'type')), {
  maxLength: 3,
});
const finish = oneOf('finish', 'finish', 'finishWhileBusy');
const answer = oneOf('confirm', 'clearFlags');
/** Uniformly random actions rarely get as far as a forced write or Undo, so they disturb a typical task instead. */
const task = fc
  .tuple(
    ...[oneOf('type', 'type', 'setTtl', 'removeTtl', 'setFlags', 'poll'), noise],
    ...[oneOf('save', 'save', 'delete'), answer, noise, finish],
    ...[answer, oneOf('overwrite'), finish, answer, finish, noise],
    ...[oneOf('undo', 'poll'), finish],
  )
  .map((actions) => actions.flat());

async function play(store: Store, first: Action, actions: readonly Action[]) {
  const scene = new Scene(store);
  let count = 0;
  const run = { scene, user: new User(scene), latePolls: [], unique: () => ++count };
  for (const action of [first, 'poll', ...actions] as const) {
    // A question is modal.
    if (action in USER_ACTIONS) scene.dispatch({ kind: 'cancel' });
    await ACTIONS[action](run);
    run.user.checkScreen();
  }
}

async function check(numRuns: number) {
  const store = await startStore();
  const first = oneOf('otherWrites', 'otherWritesWithTtl', 'otherWritesWithTtl', 'otherEncodes', 'otherLocks', 'poll');
  const tasks = fc.array(task, { minLength: 1, maxLength: 3 }).map((each) => each.flat());
  await fc.assert(
    fc.asyncProperty(first, tasks, (action, actions) => play(store, action, actions)),
    { seed: SEED, numRuns },
  );
}

it('keeps its promises while others write, items expire, and responses are late or lost', () => check(100));

it('keeps its promises in many more runs', { tags: ['long'] }, () => check(1000));

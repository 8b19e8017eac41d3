import { expect, it } from 'vitest';
import type { Event } from '../../../src/page/editing/state.ts';
import { ITEM_OVERHEAD_BYTES } from '../../../src/requests/request.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import { Scene, startStore } from './scene.ts';

/** What must succeed, and cases that the property test does not generate. */

async function open(fields: object = {}) {
  const scene = new Scene(await startStore());
  await scene.writeAsOther({ op: 'set', value: '100', ...fields });
  scene.dispatch(await scene.poll());
  /** Returns what the page says in the end. */
  async function run(event: Event, beforeCommit = async () => {}) {
    scene.dispatch(event);
    while (scene.request) {
      if (scene.request.kind === 'commit') await beforeCommit();
      await scene.execute();
      scene.deliver();
    }
    return scene.screen.says;
  }
  return { scene, run, secondsLeft: () => ((scene.stored()?.expiresAtMs ?? 0) - Date.now()) / 1000 };
}

it('changes only the flags of the latest value', async () => {
  const { scene, run, secondsLeft } = await open();
  scene.dispatch({ kind: 'edit', draft: { flags: '2' } });
  await scene.writeAsOther({ op: 'set', value: '93', ttl: 60 });
  await run({ kind: 'save' });
  expect([scene.stored(), secondsLeft()]).toMatchObject([{ value: '93', flags: 2 }, 60]);
});

it("replaces another client's TTL only after a warning, and never by undoing", async () => {
  const { scene, run, secondsLeft } = await open();
  scene.dispatch({ kind: 'edit', draft: { ttl: '60' } });
  await scene.writeAsOther({ op: 'touch', ttl: 500 });
  await run({ kind: 'save' });
  expect([scene.screen.form.conflict, secondsLeft()]).toEqual(['ttl', 500]);
  await run({ kind: 'save', accepted: scene.screen.form.conflict });
  expect(secondsLeft()).toBe(60);
  await scene.writeAsOther({ op: 'touch', ttl: 900 });
  expect(await run({ kind: 'undo' })).toContain('raftkv undo');
  expect(secondsLeft()).toBe(900);
});

it('undoes a forced save to the version that it replaced, even if that was never on screen', async () => {
  const { scene, run } = await open();
  scene.type('0');
  await scene.writeAsOther({ op: 'incr' });
  await run({ kind: 'save' });
  await scene.writeAsOther({ op: 'incr' });
  await run({ kind: 'save', accepted: scene.screen.form.conflict });
  await run({ kind: 'undo' });
  expect(scene.stored()?.value).toBe('102');
});

it('undoes a TTL that has run out', async () => {
  const { scene, run, secondsLeft } = await open();
  scene.dispatch({ kind: 'edit', draft: { ttl: '3' } });
  await run({ kind: 'save' });
  scene.wait(4);
  await run({ kind: 'undo' });
  expect([scene.stored()?.value, secondsLeft()]).toEqual(['100', Number.POSITIVE_INFINITY]);
});

it('undoes a deletion with the remaining TTL, unless the item would have expired', async () => {
  const { scene, run, secondsLeft } = await open({ ttl: 60 });
  async function deleteAndUndo() {
    scene.dispatch({ kind: 'delete' });
    await run({ kind: 'confirm' });
    scene.wait(40);
    return run({ kind: 'undo' });
  }
  await deleteAndUndo();
  expect(secondsLeft()).toBe(20);
  expect(await deleteAndUndo()).toContain('would have expired');
});

it.each([
  [{ value: { text: '0', notation: 'lf' } }, { op: 'incr' }, false],
  [{ ttl: '60' }, { op: 'touch', ttl: 500 }, false],
  [{ ttl: '60' }, { op: 'incr' }, true],
] as const)('offers to undo %j after %j only if that works', async (draft, operation, works) => {
  const { scene, run } = await open();
  scene.dispatch({ kind: 'edit', draft });
  await run({ kind: 'save' });
  await scene.writeAsOther(operation);
  const namesCommand = (await run(await scene.poll())).includes('raftkv undo');
  expect({ canUndo: scene.screen.canUndo, namesCommand }).toEqual({ canUndo: works, namesCommand: !works });
  expect(await run({ kind: 'undo' })).toMatch(works ? /^Undid/ : /^Nothing was changed/);
});

it('stops offering to undo a deletion once the item would have expired', async () => {
  const { scene, run } = await open({ ttl: 60 });
  scene.dispatch({ kind: 'delete' });
  await run({ kind: 'confirm' });
  scene.wait(61);
  expect(await run(await scene.poll())).toContain('would have expired');
  expect(scene.screen.canUndo).toBe(false);
});

it('keeps the old text as an edit if it is typed again during a save', async () => {
  const { scene, run } = await open();
  scene.type('1000');
  expect(await run({ kind: 'save' }, async () => scene.type('100'))).toContain('the one on screen is not');
  await run({ kind: 'save' });
  expect(scene.stored()?.value).toBe('100');
});

it('has no edit left if the formatting is switched during a save', async () => {
  const { scene, run } = await open({ value: '[1, 2]' });
  scene.type('[\n3\n]');
  const says = await run({ kind: 'save' }, async () => scene.dispatch({ kind: 'format', formatsJson: false }));
  expect({ says, text: scene.screen.form.value.text }).toEqual({ says: `Saved ${scene.key}.`, text: '[3]' });
});

it('keeps an edit to the spacing of JSON when it is shown formatted again', async () => {
  const { scene, run } = await open({ value: '[1,2]' });
  scene.dispatch({ kind: 'format', formatsJson: false });
  scene.type('[1, 2]');
  scene.dispatch({ kind: 'format', formatsJson: true });
  await run({ kind: 'save' });
  expect(scene.stored()?.value).toBe('[1, 2]');
});

it('ignores a read that predates its own write', async () => {
  const { scene, run } = await open();
  const late = await scene.poll();
  scene.type('0');
  await run({ kind: 'save' });
  scene.dispatch(late);
  expect(scene.screen.form.value.text).toBe('0');
});

it('says so if a counter expires just before it is overwritten, and thereby loses its TTL', async () => {
  const { scene, run } = await open({ ttl: 60 });
  scene.type('0');
  await run({ kind: 'save', accepted: 'value' }, async () =>
    JSON.stringify(scene.request).includes('check') ? scene.writeAsOther({ op: 'incr' }) : scene.wait(61),
  );
  expect(await run(await scene.poll())).toContain('no longer expires');
});

it.each([{ ttl: '' }, { ttl: '0' }, { ttl: '1.5' }, { flags: '-1' }, { flags: '4294967296' }])(
  'explains why it does not save %j',
  async (draft) => {
    const { scene, run } = await open();
    scene.dispatch({ kind: 'edit', draft });
    expect(await run({ kind: 'save' })).toContain('must be a whole number');
  },
);

it.each([
  [{ value: { text: '0', notation: 'lf' } }, true],
  [{ value: { text: '0', notation: 'lf' }, ttl: '60', flags: '2' }, true],
  [{ ttl: '60' }, true],
  [{ value: { text: '0', notation: 'lf' } }, false],
  [{ ttl: '60' }, false],
] as const)('tells an abandoned save of %j from a conflict (applied: %s)', async (draft, isApplied) => {
  const { scene, run } = await open();
  scene.dispatch({ kind: 'edit', draft });
  scene.dispatch({ kind: 'save' });
  await scene.execute();
  scene.deliver();
  if (isApplied) await scene.execute();
  else await scene.writeAsOther({ op: 'set', value: 'theirs', ttl: 500 });
  scene.lose();
  scene.wait(20);
  expect(await run(await scene.poll())).toContain(isApplied ? 'now has the edit' : 'The outcome is unknown');
  const { conflict, isEdited } = scene.screen.form;
  expect({ hasConflict: conflict !== null, isEdited }).toEqual({ hasConflict: !isApplied, isEdited: !isApplied });
});

it('keeps a newer edit when a save finds that the abandoned one was applied', async () => {
  const { scene, run } = await open();
  scene.type('first');
  scene.dispatch({ kind: 'save' });
  await scene.execute();
  scene.deliver();
  await scene.execute();
  scene.lose();
  scene.type('second');
  expect(await run({ kind: 'save' })).toContain('is stored, but the one on screen is not');
  await run({ kind: 'save' });
  expect(scene.stored()?.value).toBe('second');
});

it('accepts the largest value that a node stores, and refuses one more byte', async () => {
  const { scene, run } = await open();
  const { itemBytesMax } = DEFAULT_CLIENT_LIMITS;
  const valueBytesMax = itemBytesMax - ITEM_OVERHEAD_BYTES - scene.key.length;
  scene.type('x'.repeat(valueBytesMax + 1));
  expect(await run({ kind: 'save', itemBytesMax })).toContain('limits.itemBytesMax');
  scene.type('x'.repeat(valueBytesMax));
  expect(await run({ kind: 'save', itemBytesMax })).toMatch(/^Saved/);
});

it('recreates an unedited item that another client has deleted', async () => {
  const { scene, run } = await open();
  await scene.writeAsOther({ op: 'delete' });
  await run(await scene.poll());
  await run({ kind: 'save', accepted: scene.screen.form.conflict });
  expect(scene.stored()?.value).toBe('100');
});

it.each([
  [{ value: { text: '1', notation: 'lf' } }, { value: { text: '2', notation: 'lf' } }],
  [{ ttl: '60' }, { ttl: '90' }],
  [{ flags: '1' }, { flags: '2' }],
] as const)('does not take its own undo of %j for a conflict with a later edit', async (saved, later) => {
  const { scene, run } = await open();
  scene.dispatch({ kind: 'edit', draft: saved });
  await run({ kind: 'save' });
  scene.dispatch({ kind: 'edit', draft: later });
  await run({ kind: 'undo' });
  await run(await scene.poll());
  expect(scene.screen.form).toMatchObject({ conflict: null, draft: later });
  expect(await run({ kind: 'save' })).toMatch(/^Saved/);
});

it.each(['deletion', 'creation'])('does not take its own undo of a %s for a conflict', async (undone) => {
  const { scene, run } = await open();
  scene.dispatch({ kind: 'delete' });
  await run({ kind: 'confirm' });
  if (undone === 'creation') {
    scene.type('created');
    await run({ kind: 'save' });
  }
  scene.type('later');
  await run({ kind: 'undo' });
  expect(scene.screen.form.conflict).toBeNull();
  await run({ kind: 'save' });
  expect(scene.stored()?.value).toBe('later');
});

it("warns again if Undo has restored another client's value", async () => {
  const { scene, run } = await open();
  scene.type('mine');
  await scene.writeAsOther({ op: 'set', value: 'theirs' });
  await run({ kind: 'save', accepted: 'value' });
  scene.type('later');
  await run({ kind: 'undo' });
  expect(await run({ kind: 'save' })).toMatch(/^Nothing was changed/);
  expect(scene.stored()?.value).toBe('theirs');
});

it("still warns of another client's value after undoing a TTL", async () => {
  const { scene, run } = await open();
  scene.dispatch({ kind: 'edit', draft: { ttl: '60' } });
  await run({ kind: 'save' });
  scene.type('mine');
  await scene.writeAsOther({ op: 'incr' });
  expect(await run({ kind: 'undo' })).toMatch(/^Undid/);
  expect(scene.screen.form.conflict).toBe('value');
});

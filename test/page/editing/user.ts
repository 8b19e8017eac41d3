import { expect } from 'vitest';
import { hasLockId } from '../../../src/base/lock-id.ts';
import type { Event } from '../../../src/page/editing/state.ts';
import type { Scene, Version } from './scene.ts';

/**
 * Holds the page to its promises. The user knows only what they have typed and what the screen has shown, and compares
 * that with what happens in the store.
 */

interface Edits {
  value?: string | undefined;
  ttl?: string | null | undefined;
  flags?: string | undefined;
}

/** What the user last asked for, and what has come of it. */
interface Order {
  readonly kind: 'save' | 'delete' | 'break' | 'undo';
  readonly edits: Edits;
  /** The value, or the token of the lock, that the user means to replace. */
  readonly seen: string | undefined;
  /** The page has said that another client's value is at stake. */
  isWarned: boolean;
  chosenFlags?: number;
  /** The store at the page's last read, and before and after its write. */
  read?: Version;
  effect?: { readonly before: Version; readonly after: Version };
}

const FIELDS = ['value', 'ttl', 'flags'] as const;
const expiryOf = (ttl: string | null) => (ttl === null ? Number.POSITIVE_INFINITY : Date.now() + Number(ttl) * 1000);

export class User {
  readonly #scene: Scene;
  #edits: Edits = {};
  /** The value on screen when the user began to type. */
  #seen: string | undefined;
  #order: Order | undefined;
  #undoable: Order | undefined;
  /** The last save that the page gave up on. */
  #unconfirmed: Order | undefined;
  #lastSeenTtl: number | null = null;

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  edit({ value, ...others }: Edits): void {
    const scene = this.#scene;
    if (this.#edits.value === undefined) this.#seen = scene.screen.form.value.text;
    if (value === undefined) scene.dispatch({ kind: 'edit', draft: others });
    else scene.type(value);
    this.#edits = { ...this.#edits, ...others, ...(value !== undefined && { value }) };
  }

  /** Does nothing unless the screen offers the button. Saving also has a shortcut, which is always available. */
  click(kind: 'save' | 'overwrite' | 'delete' | 'undo' | 'discard'): void {
    const { form, isBusy, canUndo } = this.#scene.screen;
    if (!{ save: true, overwrite: form.conflict, delete: form.stored, undo: canUndo, discard: true }[kind]) return;
    this.#scene.dispatch(kind === 'overwrite' ? { kind: 'save', accepted: form.conflict } : { kind });
    if (isBusy) return;
    if (kind === 'discard') {
      this.#scene.dispatch({ kind: 'confirm' });
      this.#edits = {};
      return;
    }
    const shown = form.base ?? (kind === 'delete' ? form.stored : null);
    const seen = form.base && this.#edits.value !== undefined ? this.#seen : shown?.value;
    const isWarned = kind === 'overwrite' && (form.conflict === 'value' || form.conflict === 'created');
    const order = { edits: { ...this.#edits }, seen, isWarned };
    if (kind === 'delete' && form.lock) this.#order = { ...order, kind: 'break', seen: form.lock.cas };
    else this.#order = { ...order, kind: kind === 'overwrite' ? 'save' : kind };
    const { question, tone } = this.#scene.screen;
    expect(question ?? tone, 'every click writes, asks or explains').toBeTruthy();
  }

  confirm(flags: 'keep' | 0): void {
    const { question } = this.#scene.screen;
    if (!question || !this.#order) return;
    if (question.kind === 'delete') this.#order.isWarned = question.isForced;
    if (question.kind === 'encoded') this.#order.chosenFlags = flags === 0 ? 0 : question.flags;
    this.#scene.dispatch({ kind: 'confirm', ...(flags === 0 && { flags }) });
  }

  receivePoll(response: Event): void {
    const { isFocused, value } = this.#scene.screen.form;
    this.#recognizes(() => this.#scene.dispatch(response));
    if (isFocused) expect(this.#scene.screen.form.value.text, 'focused text stays').toBe(value.text);
  }

  /** Whether a response makes the page recognize the save that it had given up on. */
  #recognizes(deliver: () => void): boolean {
    const { unconfirmed } = this.#scene.screen.form;
    deliver();
    const { form } = this.#scene.screen;
    if (!unconfirmed || form.unconfirmed || !this.#unconfirmed) return false;
    const { edits } = this.#unconfirmed;
    if (edits.value !== undefined) expect(form.stored?.value, 'a recognized edit is stored').toBe(edits.value);
    this.#forgetSaved(edits);
    return true;
  }

  /** Loses the write's message, so that the page gives up. */
  giveUp(): void {
    const { isBusy } = this.#scene.screen;
    this.#scene.lose();
    const isUnknown = isBusy && this.#scene.screen.says.startsWith('The outcome is unknown');
    if (isUnknown && this.#order?.kind === 'save') this.#unconfirmed = this.#order;
  }

  /** Moves the write on by one message. */
  async advance(): Promise<void> {
    const [scene, order] = [this.#scene, this.#order];
    if (!order || !scene.screen.isBusy) return;
    if (scene.response) {
      if (scene.response.kind !== 'read') scene.deliver();
      else if (this.#recognizes(() => scene.deliver())) return;
      if (!scene.screen.isBusy) this.#checkEnding(order);
      return;
    }
    const before = scene.stored();
    await scene.execute();
    const response = scene.response as Event | undefined;
    if (response?.kind !== 'outcome') order.read = before;
    else if (response.outcome.kind === 'applied') {
      expect(order.effect, 'one click writes once').toBeUndefined();
      order.effect = { before, after: scene.stored() };
      this.#checkWrite(order, before, scene.stored());
    }
  }

  checkScreen(): void {
    const { form, says, unsavedKeys, isBusy, question } = this.#scene.screen;
    const { value, ttl, flags } = this.#edits;
    if (value !== undefined) expect(form.value.text, 'typed text stays').toBe(value);
    if (flags !== undefined) expect(form.flags, 'typed flags stay').toBe(flags);
    expect(form.draft.ttl, 'a typed TTL stays').toBe(ttl);
    if (!isBusy && !question) this.#lastSeenTtl = form.base?.ttl ?? null;
    if (FIELDS.every((field) => this.#edits[field] === undefined)) return;
    expect(says, '"Saved" never accompanies an edit').not.toMatch(/^Saved/);
    expect(unsavedKeys).toEqual([this.#scene.key]);
  }

  #checkWrite({ kind, edits, seen, isWarned, chosenFlags, read }: Order, before: Version, after: Version): void {
    if (kind === 'break') return void expect(before?.cas, 'only the confirmed lock is broken').toBe(seen);
    if (kind === 'undo') return void this.#checkUndo(before, after);
    if (before && !isWarned && (kind === 'delete' || edits.value !== undefined))
      expect(before.value, 'no write is overwritten without a warning').toBe(seen);
    // The page cannot know the flags or kind of a version that appears between its last read and a blind write.
    const known = before?.cas === read?.cas || read === undefined ? before : read;
    expect(known && hasLockId(known.value) && Number.isFinite(known.expiresAtMs), 'a lock is not edited').toBeFalsy();
    if (kind === 'delete') return void expect(after).toBeNull();

    expect(after?.value, 'the value is typed or untouched').toBe(edits.value ?? before?.value ?? seen ?? '');
    const flags = chosenFlags ?? edits.flags ?? (edits.value === undefined ? before?.flags : 0);
    if (flags !== undefined) expect(after?.flags, 'the flags are chosen or untouched').toBe(Number(flags));
    if (edits.value !== undefined && known?.flags)
      expect(chosenFlags ?? edits.flags, 'encoded values need consent').toBeDefined();
    const expiresAtMs = edits.ttl === undefined ? (before?.expiresAtMs ?? expiryOf(null)) : expiryOf(edits.ttl);
    expect(after?.expiresAtMs, 'the expiration is chosen or untouched').toBe(expiresAtMs);
    if (!known && edits.ttl === undefined) expect(this.#lastSeenTtl, 'no item becomes permanent unasked').toBeNull();
  }

  #checkUndo(before: Version, after: Version): void {
    const { effect, edits, kind } = this.#undoable ?? {};
    const wasTouch = effect?.before?.cas === effect?.after?.cas;
    if (before && wasTouch) return void expect(after?.cas, 'undoing a TTL leaves the value alone').toBe(before.cas);
    if (before) expect(before.cas, 'Undo overwrites nobody').toBe(effect?.after?.cas);
    expect([after?.value, after?.flags], 'Undo restores what was replaced').toEqual([
      effect?.before?.value,
      effect?.before?.flags,
    ]);
    if (after && kind === 'save' && edits?.ttl === undefined) expect(after.expiresAtMs).toBe(before?.expiresAtMs);
  }

  #checkEnding(order: Order): void {
    const { tone, says, question, canUndo } = this.#scene.screen;
    const { kind, edits, effect, read } = order;
    expect(tone, `"${says}" is true`).toBe(effect ? 'done' : question ? undefined : 'failed');
    if (!effect) {
      const replacesValue = kind === 'delete' || (edits.value !== undefined && question?.kind !== 'encoded');
      expect(
        order.isWarned && replacesValue && read && !hasLockId(read.value),
        'a warned user gets through',
      ).toBeFalsy();
      if (kind === 'undo') expect(says).toContain('raftkv undo');
      return;
    }
    // Text that was typed over the user's own write now replaces what Undo has restored, unless that is another
    // client's.
    const isOwnValue = this.#undoable?.kind === 'delete' || this.#undoable?.edits.value !== undefined;
    if (kind === 'undo' && isOwnValue && effect.after?.value === this.#undoable?.seen) this.#seen = effect.after?.value;
    if (kind === 'break' || kind === 'undo') return;
    if (!canUndo) expect(says).toContain('raftkv undo');
    this.#undoable = order;
    if (kind === 'save') this.#forgetSaved(edits);
  }

  #forgetSaved(edits: Edits): void {
    this.#seen = edits.value ?? this.#seen;
    for (const field of FIELDS) if (this.#edits[field] === edits[field]) this.#edits[field] = undefined;
  }
}

import type { Bytes } from '../store/bytes.ts';
import type { Outcome } from '../store/commit.ts';
import type { Editable, FormatsJson } from '../store/editable.ts';
import type { Item, Lock } from '../store/reads.ts';

/** The state, inputs and outputs of the editing state machine. Start reading at `step.ts`. */

export interface State {
  /** The key of the form on screen. */
  readonly openKey: Bytes | null;
  /** The open form, and those with unsaved edits. They stay out of the browser's storage, as values may be secrets. */
  readonly forms: ReadonlyMap<Bytes, Form>;
  readonly write: Write | null;
  /** Counts finished writes. A read that began at an earlier revision may predate the page's own write. */
  readonly revision: number;
  readonly question: Question | null;
  readonly notice: Notice | null;
  readonly undo: Undo | null;
}

export const INITIAL_STATE: State = {
  openKey: null,
  forms: new Map(),
  write: null,
  revision: 0,
  question: null,
  notice: null,
  undo: null,
};

/** Identifies the form for a new item. No item has the empty key. */
export const NEW_ITEM: Bytes = '';

export interface Form {
  /** The latest known version. Null if the item does not exist, and undefined until it has been read. */
  readonly stored: Item | null | undefined;
  /** What the draft applies to. Each field follows `stored` until the user starts to work on it. */
  readonly base: Item | null;
  /** The value of `base`, converted once rather than for every keystroke. */
  readonly baseText: Editable;
  readonly draft: Draft;
  readonly isFocused: boolean;
  readonly formatsJson: FormatsJson;
  /** A save whose outcome is unknown. If a read shows its fields, they are no conflict and no longer a draft. */
  readonly unconfirmed: { readonly save: Save; readonly change: Change; readonly sentAtMs: number } | null;
}

/** Only the fields that the user has changed, as typed. */
export interface Draft {
  /** The key of a new item. */
  readonly key?: string | undefined;
  readonly value?: Editable | undefined;
  /** Seconds, or null for no expiration. */
  readonly ttl?: string | null | undefined;
  readonly flags?: string | undefined;
}

export type Field = 'value' | 'ttl' | 'flags';
export type Fields = Partial<Pick<Item, Field>>;

/** What another client has done that gets in the way of a draft: changed one of its fields, or the item's existence. */
export type Conflict = Field | 'created' | 'missing';

/** What the user has asked for. */
export type Intent = Save | Delete | Break | Undo;

export interface Save {
  readonly kind: 'save';
  readonly key: Bytes;
  /** The form that holds the draft. */
  readonly formKey: Bytes;
  readonly base: Item | null;
  readonly draft: Draft;
  /** The draft, parsed. */
  readonly fields: Fields;
  /** The warning despite which the user has chosen to go ahead. */
  readonly accepted: Conflict | null;
  /** The stored value that the user could see at that time. */
  readonly seenValue: Bytes | undefined;
}

export interface Delete {
  readonly kind: 'delete';
  readonly key: Bytes;
  readonly base: Item;
  /** The user has been warned that the item keeps changing. */
  readonly isForced: boolean;
}

/** Names the holder that the user clicked, not the latest one. It cannot be forced. */
interface Break extends Pick<Lock, 'key' | 'label' | 'token'> {
  readonly kind: 'break';
}

export interface Undo {
  readonly kind: 'undo';
  readonly key: Bytes;
  readonly change: Change;
  /** The item as the change left it. */
  readonly result: Item | null;
  /** The change replaced another client's write, which the user's edit was not based on. */
  readonly wasForced: boolean;
  /** A read has shown that another client has written the item since. */
  readonly isSuperseded: boolean;
  /** What would stop the undo, as of the last read. */
  readonly obstacle: Obstacle | null;
}

/** One attempt to carry out an intent. */
export interface Change {
  readonly key: Bytes;
  readonly before: Item | null;
  /** Null deletes the item. */
  readonly fields: Fields | null;
  /** A blind change applies to any version. Any other applies only to `before`. */
  readonly isBlind: boolean;
}

type Write = { readonly intent: Intent; readonly attempt: number } & (
  | { readonly phase: 'reading' }
  | { readonly phase: 'committing'; readonly change: Change; readonly sentAtMs: number; readonly delay?: string }
);

/** An action that waits for the user's confirmation. */
export type Question =
  | Delete
  | Break
  | { readonly kind: 'encoded'; readonly save: Save; readonly flags: number }
  | { readonly kind: 'discard'; readonly key: Bytes };

/** Why the page has changed nothing. */
export type Obstacle =
  | 'unedited'
  | 'needsKey'
  | 'badKey'
  | 'badTtl'
  | 'badFlags'
  | 'needsTtl'
  | 'unreadable'
  | 'needsFlags'
  | 'rewritten'
  | 'changed'
  | 'missing'
  | 'exists'
  | 'locked'
  | 'released'
  | 'busy'
  | 'superseded'
  | 'expired';

export type Notice = {
  readonly key: Bytes;
  /** The write ended while the form of another item was open. */
  readonly isLate?: boolean;
} & (
  | { readonly kind: 'applied'; readonly intent: Intent; readonly change: Change }
  /** A read has shown the fields of a save whose outcome was unknown. */
  | { readonly kind: 'found'; readonly intent: Save }
  | { readonly kind: 'tooLarge'; readonly valueBytes: number; readonly valueBytesMax: number }
  | { readonly kind: 'stopped'; readonly obstacle: Obstacle }
  | { readonly kind: 'refused' | 'unknown'; readonly why: string }
);

/** What the user does in the open form. */
export type FormEvent =
  | { readonly kind: 'focus'; readonly isFocused: boolean }
  | { readonly kind: 'format'; readonly formatsJson: boolean }
  | { readonly kind: 'edit'; readonly draft: Draft }
  | { readonly kind: 'save'; readonly accepted?: Conflict | null; readonly itemBytesMax?: number | undefined }
  | { readonly kind: 'discard' | 'delete' };

export type Event =
  | FormEvent
  | Break
  | { readonly kind: 'open'; readonly key: Bytes | null }
  | { readonly kind: 'confirm'; readonly flags?: number }
  | { readonly kind: 'new' | 'cancel' | 'undo' | 'dismiss' }
  | { readonly kind: 'polled'; readonly key: Bytes; readonly item: Item | null; readonly revision: number }
  /** The response to a read request, without an item if it failed. */
  | { readonly kind: 'read'; readonly item: Item | null | undefined }
  | { readonly kind: 'resending'; readonly why: string }
  | { readonly kind: 'outcome'; readonly outcome: Outcome };

export type Request =
  | { readonly kind: 'read'; readonly key: Bytes; readonly known: Item | null | undefined }
  | { readonly kind: 'commit'; readonly operations: readonly object[] };

export interface Step {
  readonly state: State;
  readonly request?: Request;
}

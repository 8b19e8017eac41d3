import { useLayoutEffect, useRef } from 'preact/hooks';
import { type Draft, NEW_ITEM } from '../editing/state.ts';
import type { FormView } from '../editing/view.ts';
import type { TextEditor } from '../editor/text-editor.ts';
import { type Bytes, encodeUtf8, keyText, unescapeBytes } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import { SEPARATORS } from '../store/route.ts';
import { Button } from './button.tsx';
import { markSteady } from './clicks.ts';
import { Conflict } from './conflict.tsx';
import { prefixesText } from './notices.tsx';
import type { PageProps } from './props.ts';
import { type FieldProps, ValueField } from './value.tsx';

const SUGGESTED_TTL_SECONDS = '3600';

export function ItemForm({
  route,
  identity,
  view,
  dispatch,
  form,
  canWrite,
}: PageProps & { form: FormView; canWrite: boolean }) {
  const isNew = form.key === NEW_ITEM;
  const newKey = form.draft.key ?? keyText(route.prefix);
  // A folder's name is only the start of a key, so it counts as one only if the user has typed it.
  const isKeySuggested = isNew && newKey !== '' && !SEPARATORS.some((each) => each && newKey.endsWith(each));
  const hasInput = useRef(false);
  function edit(draft: Draft) {
    hasInput.current = true;
    dispatch({ kind: 'edit', draft: isKeySuggested ? { key: newKey, ...draft } : draft });
  }
  const fieldProps = { form, edit, isReadOnly: !canWrite || form.isFrozen };
  const editor = useRef<TextEditor | null>(null);
  const element = useRef<HTMLFormElement>(null);
  const canSave = canWrite && form.isEdited && !view.isBusy;
  const save = (accepted: FormView['conflict']) =>
    dispatch({ kind: 'save', accepted, itemBytesMax: identity.itemBytesMax });
  useLayoutEffect(() => {
    const saveButton = element.current?.querySelector<HTMLElement>('[type=submit]');
    if (saveButton && hasInput.current) markSteady(saveButton);
    hasInput.current = false;
  });

  function onSubmit(event: Event) {
    event.preventDefault();
    if (canSave) save(null);
  }

  /**
   * Enter in a field saves, unless that would create an empty item before its value has been typed. Left to the
   * browser, it would do nothing while Save is disabled for having moved.
   */
  function onEnter(event: KeyboardEvent) {
    if (event.key !== 'Enter' || event.isComposing || !(event.target instanceof HTMLInputElement)) return;
    if (form.base || form.draft.value) return onSubmit(event);
    event.preventDefault();
    editor.current?.focus();
  }

  return (
    <form ref={element} class="editor" onSubmit={onSubmit} onKeyDown={onEnter}>
      {isNew && <KeyField {...fieldProps} text={newKey} writable={identity.grants.write} />}
      <ValueField {...fieldProps} dispatch={dispatch} editor={editor} />
      {canWrite && <Conflict form={form} isBusy={view.isBusy} overwrite={() => save(form.conflict)} />}
      <div class="controls">
        {canWrite ? <MetadataFields {...fieldProps} /> : <small>You have read-only access to this item.</small>}
        <div class="actions">
          {form.isEdited && (
            <Button disabled={view.isBusy} onClick={() => dispatch({ kind: 'discard' })}>
              Discard edit
            </Button>
          )}
          {canWrite && !isNew && form.stored && !form.lock && (
            <Button class="danger" disabled={view.isBusy} onClick={() => dispatch({ kind: 'delete' })}>
              Delete
            </Button>
          )}
          {canWrite && (
            <Button type="submit" class="writes primary" title="Ctrl+Enter" disabled={!canSave}>
              {form.base ? 'Save' : 'Create'}
            </Button>
          )}
        </div>
      </div>
    </form>
  );
}

function KeyField({ edit, isReadOnly, text, writable }: FieldProps & { text: string; writable: readonly Bytes[] }) {
  const key = unescapeBytes(text);
  const warnings = [
    /^\s|\s$/.test(text) && 'The key starts or ends with white space.',
    key !== encodeUtf8(text) &&
      'In this field, \\xNN stands for a byte and \\\\ for one backslash. Double each backslash to keep it.',
    !covers(writable, key) && writable.length > 0 && `You can write keys under ${prefixesText(writable)}.`,
  ];
  return (
    <div>
      <label>
        Key
        <input
          name="key"
          value={text}
          readOnly={isReadOnly}
          autocapitalize="off"
          autocomplete="off"
          spellcheck={false}
          onInput={({ currentTarget }) => edit({ key: currentTarget.value })}
        />
      </label>
      <small class="danger" aria-live="polite">
        {warnings.filter(Boolean).join(' ')}
      </small>
    </div>
  );
}

function MetadataFields({ form: { draft, base, stored, flags }, edit, isReadOnly }: FieldProps) {
  // A missing item has no expiration to keep. If it had one, nothing is preselected.
  const { ttl = !stored && (base?.ttl ?? null) === null ? null : undefined } = draft;
  const ttlInput = useRef<HTMLInputElement>(null);
  const wantsFocus = useRef(false);
  // After a click on "Set TTL", typing replaces the suggestion. Returning to a draft must not move the focus.
  useLayoutEffect(() => {
    if (!wantsFocus.current) return;
    wantsFocus.current = false;
    ttlInput.current?.focus();
    ttlInput.current?.select();
  });
  function choose(chosen: Draft['ttl']) {
    wantsFocus.current = true;
    edit({ ttl: chosen });
  }
  const choice = (name: string, isChosen: boolean, chosen: Draft['ttl']) => (
    <Button aria-pressed={isChosen} disabled={isReadOnly} onClick={() => choose(chosen)}>
      {name}
    </Button>
  );
  const number = (name: string, field: 'ttl' | 'flags', text: string) => (
    <label class={field}>
      {name}
      <input
        ref={field === 'ttl' ? ttlInput : null}
        inputMode="numeric"
        autocomplete="off"
        value={text}
        readOnly={isReadOnly}
        onInput={({ currentTarget }) => edit({ [field]: currentTarget.value })}
      />
    </label>
  );
  return (
    <>
      <fieldset>
        <legend>Expiration</legend>
        {stored && choice('Unchanged', ttl === undefined, undefined)}
        {choice('Never', ttl === null, null)}
        {choice('Set TTL', typeof ttl === 'string', ttl ?? SUGGESTED_TTL_SECONDS)}
      </fieldset>
      {typeof ttl === 'string' && number('TTL in seconds', 'ttl', ttl)}
      {number('Flags', 'flags', flags)}
    </>
  );
}

import type { ComponentChildren } from 'preact';
import { useMemo } from 'preact/hooks';
import { keyText, unescapeBytes } from '../store/bytes.ts';
import { changeOf, type Draft, hasBrokenJson, startDraft } from '../store/draft.ts';
import type { Item } from '../store/reads.ts';
import { parseRoute, type Route, routeOfKey } from '../store/route.ts';
import type { Drafts } from './use-drafts.ts';
import { replaceRoute } from './use-route.ts';
import type { Writer } from './use-writer.ts';
import { type FieldProps, FormattedValue, StoredValue, ValueField } from './value.tsx';

export interface EditorProps {
  readonly route: Route;
  readonly writer: Writer;
  readonly drafts: Drafts;
}

/** Follows the stored item until the user types. From then on, another write to the item is a conflict. */
export function ItemForm({
  route,
  writer,
  drafts,
  item,
  children,
}: EditorProps & { item: Item | null; children?: ComponentChildren }) {
  const isNew = route.view === 'new';
  const unedited = useMemo(() => startDraft(item, keyText(route.prefix)), [item?.cas, route.prefix]);
  const draft = drafts.byKey.get(route.key) ?? unedited;
  const isEdited = draft !== unedited;
  const isOutdated = draft.base?.cas !== item?.cas;
  // While a write is pending, the newer version may be the user's own.
  const hasConflict = isOutdated && !writer.isBusy;
  const canSave = (isEdited || item === null) && !isOutdated && !writer.isBusy;
  const breaksJson = useMemo(() => isEdited && hasBrokenJson(draft), [draft]);
  const edit = (fields: Partial<Draft>) => drafts.set(route.key, { ...draft, ...fields });
  const fieldProps = { draft, edit, isReadOnly: writer.isBusy };

  async function save(form: HTMLFormElement | null) {
    const key = isNew ? unescapeBytes(draft.newKey) : route.key;
    if (!form?.reportValidity() || !(await writer.apply(changeOf(key, draft, item)))) return;
    drafts.discard(route.key);
    if (isNew && parseRoute(location.hash).view === 'new') replaceRoute(routeOfKey(route, key));
  }

  function submit(event: Event & { currentTarget: HTMLFormElement }) {
    event.preventDefault();
    if (canSave) void save(event.currentTarget);
  }

  return (
    <form
      class="editor"
      onSubmit={submit}
      onKeyDown={(event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && submit(event)}
    >
      {isNew && <KeyField {...fieldProps} />}
      <ValueField {...fieldProps} />
      {breaksJson && <p class="problem">This value is no longer a valid JSON object or array.</p>}
      {hasConflict && (
        <div class="problem">
          <strong role="alert">
            This item {item ? 'has changed' : 'was deleted or has expired'} since you started editing. Your version is
            above.
          </strong>
          {item && <StoredValue value={item.value} />}
          <button type="button" onClick={({ currentTarget }) => save(currentTarget.form)}>
            {item ? 'Overwrite' : 'Recreate'} with my version
          </button>
        </div>
      )}
      <ExpiryFields {...fieldProps} />
      <div class="actions">
        <button type="submit" class="primary" title="Ctrl+Enter" aria-disabled={!canSave}>
          {draft.base ? 'Save' : 'Create'}
        </button>
        {isEdited && (
          <button type="button" disabled={writer.isBusy} onClick={() => drafts.discard(route.key)}>
            Discard edit
          </button>
        )}
        {children}
      </div>
      <FormattedValue draft={draft} />
    </form>
  );
}

function KeyField({ draft, edit, isReadOnly }: FieldProps) {
  return (
    <label>
      Key
      <input
        required
        value={draft.newKey}
        readOnly={isReadOnly}
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        onInput={({ currentTarget }) => edit({ newKey: currentTarget.value })}
      />
    </label>
  );
}

function ExpiryFields({ draft, edit, isReadOnly }: FieldProps) {
  const choice = (expiry: Draft['expiry'], name: string) => (
    <button type="button" aria-pressed={draft.expiry === expiry} disabled={isReadOnly} onClick={() => edit({ expiry })}>
      {name}
    </button>
  );
  return (
    <div class="fields">
      <fieldset>
        <legend>Expiration</legend>
        {draft.base && choice('keep', 'Unchanged')}
        {choice('never', 'Never')}
        {choice('seconds', 'Set TTL')}
      </fieldset>
      {draft.expiry === 'seconds' && (
        <label>
          TTL in seconds
          <input
            type="number"
            required
            min={1}
            max={1e10}
            value={draft.seconds}
            readOnly={isReadOnly}
            onInput={({ currentTarget }) => edit({ seconds: currentTarget.value })}
          />
        </label>
      )}
    </div>
  );
}

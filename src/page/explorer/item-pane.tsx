import { useLayoutEffect, useRef } from 'preact/hooks';
import { bytesText } from '../../base/format.ts';
import { lockValueOf } from '../../base/lock-id.ts';
import { NEW_ITEM } from '../editing/state.ts';
import type { FormView } from '../editing/view.ts';
import { keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import { covers } from '../store/identity.ts';
import type { Item } from '../store/reads.ts';
import { linkTo } from '../store/route.ts';
import { Button } from './button.tsx';
import { ItemForm } from './item-form.tsx';
import type { PageProps } from './props.ts';

export function ItemPane(props: PageProps & { form: FormView }) {
  const { route, identity, view, dispatch, form } = props;
  const { key, stored, lock } = form;
  const isNew = key === NEW_ITEM;
  const { write } = identity.grants;
  const canWrite = isNew ? write.length > 0 : covers(write, key);
  const pane = useRef<HTMLElement>(null);
  // The list keeps the focus for its arrow keys and its search, unless a narrow screen hides it.
  useLayoutEffect(() => {
    if (document.querySelector<HTMLElement>('.listing :focus')?.offsetParent) return;
    pane.current?.querySelector<HTMLElement>(isNew ? 'input' : 'h2')?.focus();
  }, []);

  useLayoutEffect(() => {
    addEventListener('keydown', saveOnShortcut, { capture: true });
    return () => removeEventListener('keydown', saveOnShortcut, { capture: true });
  }, []);

  /**
   * Takes the shortcut wherever the focus is. A field would change what is saved, and a link would open in a new tab.
   */
  function saveOnShortcut(event: KeyboardEvent) {
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey) || document.querySelector('dialog')) return;
    event.preventDefault();
    event.stopPropagation();
    pane.current?.querySelector('form')?.requestSubmit();
  }

  return (
    <section ref={pane} class="item" aria-label="Item" tabIndex={-1}>
      <a class="back" href={linkTo({ ...route, view: 'keys', key: '' })}>
        Back to the list
      </a>
      <header>
        <h2 tabIndex={-1}>{isNew ? 'New item' : keyText(key)}</h2>
        {stored && <Facts item={stored} />}
        {stored === null && <p class="facts">This item does not exist.</p>}
      </header>
      {lock && (
        <div class="actions">
          <p>
            This is a lock, held by <bdi>{keyText(lockValueOf(lock.value)) || 'a client with no label'}</bdi>.
          </p>
          {canWrite && (
            <Button class="danger" disabled={view.isBusy} onClick={() => dispatch({ kind: 'delete' })}>
              Break
            </Button>
          )}
        </div>
      )}
      {(isNew || form.isEdited || (stored !== undefined && !lock)) && <ItemForm {...props} canWrite={canWrite} />}
    </section>
  );
}

function Facts({ item: { size, ttl, flags, cas } }: { item: Item }) {
  const facts = { Size: bytesText(size), TTL: ttl === null ? 'None' : ttlText(ttl), Flags: flags, CAS: cas };
  return (
    <dl class="facts">
      {Object.entries(facts).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

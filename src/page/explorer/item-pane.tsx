import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { bytesText, durationText } from '../../base/format.ts';
import { hasLockId, lockValueOf } from '../../base/lock-id.ts';
import { keyText } from '../store/bytes.ts';
import { type Item, readItem } from '../store/reads.ts';
import { linkTo, type Route } from '../store/route.ts';
import { BreakLock, Confirmation } from './confirmation.tsx';
import { type EditorProps, ItemForm } from './item-form.tsx';
import { ReadProblem } from './notices.tsx';
import { send } from './send.ts';
import { usePoll } from './use-poll.ts';

const isLock = ({ ttl, value }: Item) => ttl !== null && hasLockId(value);

export function NewItemPane(props: EditorProps) {
  return (
    <Pane route={props.route} title="New item">
      <ItemForm {...props} item={null} />
    </Pane>
  );
}

export function ItemPane(props: EditorProps) {
  const { route, writer, drafts } = props;
  const { key } = route;
  const { revision, written } = writer;
  const polled = usePoll<Item | null>(key, revision, (signal, known) => readItem(send, key, signal, known));
  const item =
    written?.key === key && polled.last && polled.last.revision < revision ? written.item : polled.last?.data;
  const draft = drafts.byKey.get(key);
  const [toRemove, setToRemove] = useState<Item | null>(null);
  const removeButton = item && (
    <button type="button" class="danger" disabled={writer.isBusy} onClick={() => setToRemove(item)}>
      {isLock(item) ? 'Break' : 'Delete'}
    </button>
  );
  // Editing a lock would change its token, and so break it without a warning.
  const lock = item && isLock(item) && !draft ? item : null;
  // A draft stays accessible even if its item cannot be read.
  const edited = item === undefined ? draft?.base : item;
  return (
    <Pane route={route} title={keyText(key)}>
      <ReadProblem polled={polled} retry={writer.refresh} />
      {item && <Facts item={item} />}
      {item === null && <p class="note">This item does not exist.</p>}
      {lock && (
        <div class="actions">
          <p>
            This is a lock, held by <bdi>{keyText(lockValueOf(lock.value)) || 'a client with no label'}</bdi>.
          </p>
          {removeButton}
        </div>
      )}
      {!lock && edited !== undefined && (
        <ItemForm {...props} item={edited}>
          {removeButton}
        </ItemForm>
      )}
      {toRemove && <Removal {...props} item={toRemove} onClose={() => setToRemove(null)} />}
    </Pane>
  );
}

/** Takes the focus when it opens, so that keyboard users need not tab through the rest of the list. */
function Pane({ route, title, children }: { route: Route; title: string; children: ComponentChildren }) {
  const pane = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const keyField = route.view === 'new' ? pane.current?.querySelector('input') : null;
    (keyField ?? pane.current?.querySelector('h2'))?.focus();
  }, []);
  return (
    <section ref={pane} class="item" aria-label="Item">
      <a class="back" href={linkTo({ ...route, view: 'keys', key: '' })}>
        Back to the list
      </a>
      <h2 tabIndex={-1}>{title}</h2>
      {children}
    </section>
  );
}

function Facts({ item: { size, ttl, flags, cas } }: { item: Item }) {
  const facts = { Size: bytesText(size), TTL: ttl === null ? 'None' : durationText(ttl), Flags: flags, CAS: cas };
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

function Removal({ item, writer, onClose }: EditorProps & { item: Item; onClose: () => void }) {
  const { key, value, cas } = item;
  if (isLock(item))
    return <BreakLock lock={{ key, label: lockValueOf(value), token: cas }} writer={writer} onClose={onClose} />;
  return (
    <Confirmation
      title={`Delete ${keyText(key)}?`}
      action="Delete item"
      onConfirm={() => writer.apply({ key, before: item, after: null })}
      onClose={onClose}
    >
      <p>Applications see the deletion at once. You can undo it afterward.</p>
    </Confirmation>
  );
}

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { Question } from '../editing/state.ts';
import { keyText } from '../store/bytes.ts';
import { Button } from './button.tsx';
import { avoidLastClick } from './clicks.ts';
import type { Dispatch } from './use-editing.ts';

export function Confirmation({ question, dispatch }: { question: Question; dispatch: Dispatch }) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const element = dialog.current;
    if (element === null) return;
    element.showModal();
    avoidLastClick(element);
    // Unlike removing the dialog, closing it gives the focus back.
    return () => element.close();
  }, []);
  const cancel = () => dispatch({ kind: 'cancel' });
  // The browser's Back works despite a modal dialog. Unlike `hashchange`, `popstate` comes before the next view is
  // rendered, which could not take the focus from an open dialog.
  useLayoutEffect(() => {
    addEventListener('popstate', cancel);
    return () => removeEventListener('popstate', cancel);
  }, []);
  const { title, body, action } = wordingOf(question);
  // These questions come with a response. The others open on a click, so the user is expecting their button.
  const isUnexpected = question.kind === 'encoded' || (question.kind === 'delete' && question.isForced);
  return (
    <dialog ref={dialog} aria-labelledby="question" onCancel={cancel}>
      <h2 id="question">{title}</h2>
      {body}
      <div class="actions">
        <Button onClick={cancel}>Cancel</Button>
        <Button
          class={['danger', question.kind !== 'encoded' && 'primary', isUnexpected && 'writes']
            .filter(Boolean)
            .join(' ')}
          onClick={() => dispatch({ kind: 'confirm' })}
        >
          {action}
        </Button>
        {question.kind === 'encoded' && (
          <Button class="writes primary" onClick={() => dispatch({ kind: 'confirm', flags: 0 })}>
            Save with flags 0
          </Button>
        )}
      </div>
    </dialog>
  );
}

function wordingOf(question: Question): { title: string; body: ComponentChildren; action: string } {
  switch (question.kind) {
    case 'delete': {
      const title = `Delete ${keyText(question.key)}?`;
      if (!question.isForced)
        return { title, action: 'Delete item', body: <p>Applications see the deletion at once.</p> };
      return {
        title,
        action: 'Delete anyway',
        body: (
          <p>
            <strong>Another client has just written this item,</strong> so it has not been deleted. You can delete it
            whatever its value is by then.
          </p>
        ),
      };
    }
    case 'break':
      return {
        title: `Break ${keyText(question.key)}?`,
        action: 'Break lock',
        body: (
          <>
            <p>
              It is held by <bdi>{keyText(question.label) || 'a client with no label'}</bdi>, with token{' '}
              {question.token}.
            </p>
            <p>
              The holder keeps working until it notices, so <strong>two clients may do the same work at once.</strong>{' '}
              Only writes that check the token are rejected. If you can, stop the holder first. This cannot be undone.
            </p>
          </>
        ),
      };
    case 'discard':
      return {
        title: `Discard your edit to ${keyText(question.key) || 'the new item'}?`,
        action: 'Discard',
        body: <p>What you have typed is not stored, and cannot be brought back.</p>,
      };
    case 'encoded':
      return {
        title: `Replace the encoded value of ${keyText(question.save.key)}?`,
        action: `Keep flags ${question.flags}`,
        body: (
          <>
            <p>
              Its flags are {question.flags}. Client libraries use flags to mark a value as compressed, serialized or a
              number, and <strong>an application can crash if the value does not match them.</strong>
            </p>
            <p>Keep the flags if your value has the same encoding. With flags 0, it is read as a plain string.</p>
          </>
        ),
      };
  }
}
